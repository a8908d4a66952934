package sso

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// Provider is an identity provider, with the command line's client there.
type Provider struct {
	Issuer       string   `json:"issuer"`
	ClientID     string   `json:"client_id"`
	ClientSecret string   `json:"client_secret,omitempty"`
	Scopes       []string `json:"scopes"`
	// CAFile is the absolute path of the provider's CA certificates. It is empty if the machine trusts them.
	CAFile string `json:"ca_file,omitempty"`
}

// connection is a provider with the endpoints from its discovery document.
type connection struct {
	oauth2.Config
	http          *http.Client
	revocationURL string
}

func (p Provider) connect(ctx context.Context) (*connection, error) {
	roots, err := oidc.Roots(p.CAFile)
	if err != nil {
		return nil, fmt.Errorf("--oidc-ca-file: %w", err)
	}
	c := &connection{http: oidc.HTTPClient(roots)}
	m, err := oidc.Discover(ctx, c.http, p.Issuer)
	if err != nil {
		return nil, fmt.Errorf("the identity provider %q: %w", p.Issuer, suggestCA(err, "--oidc-ca-file"))
	}
	// A secret goes into the form of each request, as Google describes it for its device flow.
	c.Config = oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Scopes: p.Scopes, Endpoint: m.Endpoint(false)}
	c.revocationURL = m.RevocationURL
	return c, nil
}

// context makes package oauth2 use the connection's HTTP client.
func (c *connection) context(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, c.http)
}

// errorCode returns the OAuth error code of a provider's response (RFC 6749, section 5.2), if err has one.
func errorCode(err error) string {
	if rejection, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return rejection.ErrorCode
	}
	return ""
}

// refresh replaces the tokens in t. It may change the refresh token even if it returns an error.
func (p Provider) refresh(ctx context.Context, t *Tokens) error {
	ctx, cancel := context.WithTimeout(ctx, oidc.Timeout)
	defer cancel()
	c, err := p.connect(ctx)
	if err != nil {
		return fmt.Errorf("refreshing the token: %w", err)
	}
	response, err := c.TokenSource(c.context(ctx), &oauth2.Token{RefreshToken: t.Refresh}).Token()
	code := errorCode(err)
	err = oidc.Redact(err, t.Refresh, p.ClientSecret)
	switch code {
	case "invalid_grant", "interaction_required": // Entra ID uses the second when it wants another factor.
		t.Refresh = ""
		return fmt.Errorf("%w (%w)", ErrLoginEnded, err)
	}
	if err != nil {
		return fmt.Errorf("refreshing the token: %w", err)
	}
	if err := t.update(response, time.Now()); err != nil {
		return fmt.Errorf("%w (%w)", ErrLoginEnded, err)
	}
	return nil
}

// Revoke asks the provider to invalidate the refresh token, if there is one (RFC 7009).
func (p Provider) Revoke(ctx context.Context, t Tokens) error {
	if t.Refresh == "" {
		return nil
	}
	c, err := p.connect(ctx)
	if err != nil {
		return err
	}
	if c.revocationURL == "" {
		return errors.New("the identity provider has no revocation endpoint")
	}
	form := url.Values{"token": {t.Refresh}, "token_type_hint": {"refresh_token"}, "client_id": {p.ClientID}}
	if p.ClientSecret != "" {
		form.Set("client_secret", p.ClientSecret)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.revocationURL, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the identity provider responded with status %d", resp.StatusCode)
	}
	return nil
}
