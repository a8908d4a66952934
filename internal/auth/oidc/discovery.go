// Package oidc talks to an OpenID Connect provider. It discovers the provider's endpoints, and gets and refreshes the
// tokens of a person who logs in. Package tokens verifies them.
//
// No error of this package contains a token, an authorization code or the client secret.
package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// Timeout bounds one request to the provider.
	Timeout = 10 * time.Second
	// maxDocument bounds the discovery document, in bytes.
	maxDocument = 1 << 20
)

// Metadata is a provider's discovery document (OpenID Connect Discovery 1.0, section 3). Only Issuer and KeysURL are
// never empty, because an issuer of tokens for services needs no other endpoint.
type Metadata struct {
	Issuer        string   `json:"issuer"`
	KeysURL       string   `json:"jwks_uri"`
	AuthURL       string   `json:"authorization_endpoint"`
	TokenURL      string   `json:"token_endpoint"`
	DeviceAuthURL string   `json:"device_authorization_endpoint"`
	RevocationURL string   `json:"revocation_endpoint"`
	AuthMethods   []string `json:"token_endpoint_auth_methods_supported"`
	UserInfoURL   string   `json:"userinfo_endpoint"`
	// ClaimsParameter should be a bool. Another type must not make the whole document unreadable.
	ClaimsParameter any `json:"claims_parameter_supported"`
}

// Roots returns the machine's CAs together with those in a PEM file. If the file's name is empty it returns nil, which
// stands for the machine's CAs.
func Roots(caFile string) (*x509.CertPool, error) {
	if caFile == "" {
		return nil, nil
	}
	text, err := inputs.ReadSettings(caFile)
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", caFile)
	}
	return roots, nil
}

// HTTPClient returns a client for requests to a provider. It follows no redirections and keeps no connections.
func HTTPClient(roots *x509.CertPool) *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport, Timeout: Timeout, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
}

// Discover fetches and validates the discovery document of an issuer.
func Discover(ctx context.Context, client *http.Client, issuer string) (*Metadata, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(issuer, "/")+"/.well-known/openid-configuration", nil)
	if err != nil || !config.SecureURL(req.URL) {
		return nil, fmt.Errorf("the issuer %.200q is not an https URL", issuer)
	}
	req.Header.Set("Accept", "application/json")
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responds with status %d", req.URL, res.StatusCode)
	}
	m := new(Metadata)
	if err := json.NewDecoder(io.LimitReader(res.Body, maxDocument)).Decode(m); err != nil {
		return nil, fmt.Errorf("%s is not a discovery document: %w", req.URL, err)
	}
	if err := m.validate(issuer); err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL, err)
	}
	return m, nil
}

// validate requires that the document is the issuer's own, and that no endpoint is less protected than the issuer.
func (m *Metadata) validate(issuer string) error {
	if m.Issuer != issuer {
		return fmt.Errorf("the provider's issuer is %.200q, but the configured one is %q: they must match exactly", m.Issuer, issuer)
	}
	if m.KeysURL == "" {
		return fmt.Errorf("the issuer %q names no signing keys (jwks_uri)", issuer)
	}
	for _, endpoint := range []string{m.KeysURL, m.AuthURL, m.TokenURL, m.DeviceAuthURL, m.RevocationURL} {
		if endpoint == "" {
			continue
		}
		if err := m.checkEndpoint(endpoint); err != nil {
			return err
		}
	}
	return nil
}

func (m *Metadata) checkEndpoint(endpoint string) error {
	u, err := url.Parse(endpoint)
	if err != nil || !config.SecureURL(u) || u.Scheme == "http" && !strings.HasPrefix(m.Issuer, "http:") {
		return fmt.Errorf("the endpoint %.200q is not an https URL", endpoint)
	}
	return nil
}

// Endpoint returns the endpoints for a client with or without a secret. It fixes the way in which the client
// authenticates, because package oauth2 would otherwise try both, and so send a single-use code or token twice.
func (m *Metadata) Endpoint(hasSecret bool) oauth2.Endpoint {
	style := oauth2.AuthStyleInParams
	if hasSecret && (len(m.AuthMethods) == 0 || slices.Contains(m.AuthMethods, "client_secret_basic")) {
		style = oauth2.AuthStyleInHeader
	}
	return oauth2.Endpoint{AuthURL: m.AuthURL, TokenURL: m.TokenURL, DeviceAuthURL: m.DeviceAuthURL, AuthStyle: style}
}
