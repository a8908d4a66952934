package oidc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/config/charset"
)

const (
	// CallbackPath is the console's route to which the provider sends the browser back.
	CallbackPath = "/oidc-callback"
	// metadataAge is how long a discovery document is used before it is fetched again.
	metadataAge = 10 * time.Minute
)

// Client is the console's client at the provider. It is safe for concurrent use.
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
	raw, err := inputs.ReadRegular(c.cfg.ClientSecretFile)
	if err != nil {
		return "", fmt.Errorf("--oidc-client-secret-file: %w", err)
	}
	text, err := charset.Text(raw)
	if err != nil {
		return "", fmt.Errorf("--oidc-client-secret-file: %s: %w", c.cfg.ClientSecretFile, err)
	}

	secret := strings.TrimSpace(text)
	if secret == "" || strings.ContainsFunc(secret, func(r rune) bool { return r < ' ' }) {
		return "", fmt.Errorf("--oidc-client-secret-file: %s must have one line, with only the secret", c.cfg.ClientSecretFile)
	}
	return secret, nil
}

// Flow returns the client's flow with the provider's current endpoints.
func (c *Client) Flow(ctx context.Context, claims Claims) (*Flow, error) {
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

	client := oauth2.Config{ClientID: c.cfg.ClientID, ClientSecret: secret, Endpoint: known.Endpoint(secret != ""),
		RedirectURL: c.console.String() + CallbackPath, Scopes: c.cfg.ScopeList()}
	return &Flow{Config: client, Provider: known.Metadata, HTTP: c.http, Claims: claims}, nil
}
