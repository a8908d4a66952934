package oidc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/config"
)

const (
	// CallbackPath is the console's route to which the provider sends the browser back.
	CallbackPath = "/oidc-callback"
	// metadataAge is how long a discovery document is used before it is fetched again.
	metadataAge = 10 * time.Minute
	// google issues refresh tokens by parameters of its own, and not for the scope offline_access.
	google = "https://accounts.google.com"
)

// Client runs the console's authorization code flow with PKCE. It keeps no state of a login, so that each step may run
// on another node. It is safe for concurrent use.
type Client struct {
	cfg     config.OIDC
	console url.URL
	http    *http.Client
	known   atomic.Pointer[discovered]
}

type discovered struct {
	*Metadata
	at time.Time
}

// NewClient returns the client that cfg names. It checks the file with the secret, and sends no request.
func NewClient(cfg config.OIDC, client *http.Client) (*Client, error) {
	console, err := url.Parse(strings.TrimRight(cfg.ConsoleURL, "/"))
	if err != nil {
		return nil, errors.New("--console-url is not a URL")
	}
	c := &Client{cfg: cfg, console: *console, http: client}
	if _, err := c.secret(); err != nil {
		return nil, err
	}
	return c, nil
}

// ConsoleURL returns the console's public address, without a slash at its end.
func (c *Client) ConsoleURL() *url.URL { return new(c.console) }

// secret reads the client secret. It does so for each request, so that the secret can change without a restart.
func (c *Client) secret() (string, error) {
	if c.cfg.ClientSecretFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(c.cfg.ClientSecretFile)
	if err != nil {
		return "", fmt.Errorf("--oidc-client-secret-file: %w", err)
	}
	secret := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if secret == "" || strings.ContainsFunc(secret, func(r rune) bool { return r < ' ' }) {
		return "", fmt.Errorf("--oidc-client-secret-file: %s must have one line, with only the secret", c.cfg.ClientSecretFile)
	}
	return secret, nil
}

// oauth returns the client's configuration with the provider's current endpoints.
func (c *Client) oauth(ctx context.Context) (*oauth2.Config, error) {
	known := c.known.Load()
	if known == nil || time.Since(known.at) > metadataAge {
		m, err := Discover(ctx, c.http, c.cfg.Issuer)
		if err != nil {
			return nil, fmt.Errorf("the identity provider is not available: %w", err)
		}
		known = &discovered{m, time.Now()}
		c.known.Store(known)
	}
	if known.AuthURL == "" || known.TokenURL == "" {
		return nil, errors.New("the identity provider's discovery document lacks authorization_endpoint or token_endpoint")
	}
	secret, err := c.secret()
	if err != nil {
		return nil, err
	}
	return &oauth2.Config{ClientID: c.cfg.ClientID, ClientSecret: secret, Endpoint: known.Endpoint(secret != ""),
		RedirectURL: c.console.String() + CallbackPath, Scopes: c.cfg.ScopeList()}, nil
}

// Attempt has the random values that bind the provider's response to the browser that has begun a login.
type Attempt struct {
	State    string `json:"state"`
	Nonce    string `json:"nonce"`
	Verifier string `json:"verifier"`
}

// Begin returns the provider's URL at which a person logs in. The caller keeps the attempt secret until Finish.
func (c *Client) Begin(ctx context.Context) (string, Attempt, error) {
	oauth, err := c.oauth(ctx)
	if err != nil {
		return "", Attempt{}, err
	}
	a := Attempt{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(a.Verifier), oauth2.SetAuthURLParam("nonce", a.Nonce)}
	if c.cfg.Issuer == google {
		options = append(options, oauth2.AccessTypeOffline, oauth2.ApprovalForce)
	}
	return oauth.AuthCodeURL(a.State, options...), a, nil
}

// Finish exchanges the provider's response, the query of a request to CallbackPath, for tokens. The caller must still
// verify the ID token.
func (c *Client) Finish(ctx context.Context, a Attempt, response url.Values) (Tokens, error) {
	code := response.Get("code")
	switch {
	case response.Get("state") != a.State:
		return Tokens{}, fmt.Errorf("%w: the response belongs to another login (state)", ErrRejected)
	case response.Has("iss") && response.Get("iss") != c.cfg.Issuer: // RFC 9207
		return Tokens{}, fmt.Errorf("%w: the response comes from the issuer %.200q", ErrRejected, response.Get("iss"))
	case response.Has("error"):
		return Tokens{}, rejection(response.Get("error"), response.Get("error_description"))
	case code == "":
		return Tokens{}, fmt.Errorf("%w: the response has no authorization code", ErrRejected)
	}
	oauth, err := c.oauth(ctx)
	if err != nil {
		return Tokens{}, err
	}
	issued, err := oauth.Exchange(context.WithValue(ctx, oauth2.HTTPClient, c.http), code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		return Tokens{}, Redact(err, oauth.ClientSecret, code, a.Verifier)
	}
	t, err := tokensOf(issued, c.cfg.ClientID)
	if err != nil {
		return Tokens{}, err
	}
	if t.claims().Nonce != a.Nonce {
		return Tokens{}, fmt.Errorf("%w: the ID token belongs to another login (nonce)", ErrRejected)
	}
	return t, nil
}

// Refresh returns newer tokens of the same person. The provider may accept old.Refresh only once. The caller must
// still verify the ID token.
func (c *Client) Refresh(ctx context.Context, old Tokens) (Tokens, error) {
	if old.Refresh == "" {
		return Tokens{}, fmt.Errorf("%w: it has issued no refresh token, for which it may need offline_access in --oidc-scopes", ErrRejected)
	}
	oauth, err := c.oauth(ctx)
	if err != nil {
		return Tokens{}, err
	}
	issued, err := oauth.TokenSource(context.WithValue(ctx, oauth2.HTTPClient, c.http), &oauth2.Token{RefreshToken: old.Refresh}).Token()
	if err != nil {
		return Tokens{}, Redact(err, oauth.ClientSecret, old.Refresh)
	}
	t, err := tokensOf(issued, c.cfg.ClientID)
	if err != nil {
		return Tokens{}, err
	}
	if t.claims().Subject != old.claims().Subject {
		return Tokens{}, fmt.Errorf("%w: the refreshed ID token is another person's (sub)", ErrRejected)
	}
	t.Refresh = cmp.Or(t.Refresh, old.Refresh)
	return t, nil
}
