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
	// Flow is DeviceFlow or BrowserFlow. If it is empty, the device flow is used where the provider has it.
	Flow string `json:"flow,omitempty"`
	// RedirectURI is that of the browser flow. If it is empty, DefaultRedirectURI applies.
	RedirectURI string `json:"redirect_uri,omitempty"`
	// Claims are those that the cluster reads at the time of the login.
	Claims oidc.Claims `json:"-"`
}

// connection is a provider with the endpoints from its discovery document.
type connection struct{ oidc.Flow }

func (p Provider) connect(ctx context.Context) (*connection, error) {
	roots, err := oidc.Roots(p.CAFile)
	if err != nil {
		return nil, fmt.Errorf("--oidc-ca-file: %w", err)
	}
	c := &connection{oidc.Flow{HTTP: oidc.HTTPClient(roots), Claims: p.Claims}}
	m, err := oidc.Discover(ctx, c.HTTP, p.Issuer)
	if err != nil {
		return nil, fmt.Errorf("the identity provider %q: %w", p.Issuer, suggestCA(err, "--oidc-ca-file"))
	}
	// A secret goes into the form of each request, as Google describes it for its device flow.
	c.Config = oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Scopes: p.Scopes, Endpoint: m.Endpoint(false)}
	c.Provider = m
	return c, nil
}

// The ways in which a person confirms a login.
const (
	DeviceFlow  = "device"
	BrowserFlow = "browser"
)

// Authorize logs a person in. It calls prompt with the address to open, and in the device flow with the code to confirm
// there. Then it waits for the person, for 30 minutes at most.
func (p Provider) Authorize(ctx context.Context, prompt func(address, code string)) (Tokens, error) {
	c, err := p.connect(ctx)
	if err != nil {
		return Tokens{}, err
	}
	ctx, cancel := context.WithTimeout(c.Context(ctx), longestWait)
	defer cancel()

	authorize := p.authorizeDevice
	if p.Flow == BrowserFlow || p.Flow == "" && c.Endpoint.DeviceAuthURL == "" {
		authorize = p.authorizeBrowser
	}
	return authorize(ctx, c, prompt)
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
	response, err := c.TokenSource(c.Context(ctx), &oauth2.Token{RefreshToken: t.Refresh}).Token()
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
	if c.Provider.RevocationURL == "" {
		return errors.New("the identity provider has no revocation endpoint")
	}
	form := url.Values{"token": {t.Refresh}, "token_type_hint": {"refresh_token"}, "client_id": {p.ClientID}}
	if p.ClientSecret != "" {
		form.Set("client_secret", p.ClientSecret)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Provider.RevocationURL, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the identity provider responded with status %d", resp.StatusCode)
	}
	return nil
}
