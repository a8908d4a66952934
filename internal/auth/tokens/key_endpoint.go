package tokens

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
)

// maxDocument bounds a document with keys, in bytes.
const maxDocument = 1 << 20

// keyEndpoint is where an issuer publishes its keys.
type keyEndpoint struct {
	issuer string
	url    string // It is empty if the discovery document names it.
	path   string // It is empty unless url is that of a file.
	client *http.Client
}

func newKeyEndpoint(of config.ServiceIssuer, roots *x509.CertPool) (*keyEndpoint, error) {
	at, err := url.Parse(of.KeysURL)
	if err != nil {
		return nil, err
	}

	e := &keyEndpoint{issuer: of.Issuer, url: of.KeysURL, client: oidc.HTTPClient(roots)}
	if at.Scheme == "file" {
		e.path = at.Path
	}

	if of.TokenFile != "" {
		if _, err := inputs.ReadRegular(of.TokenFile); err != nil {
			return nil, err
		}
		e.client.Transport = bearerTransport{file: of.TokenFile, next: e.client.Transport}
	}
	return e, nil
}

// String names the endpoint in errors.
func (e *keyEndpoint) String() string { return cmp.Or(e.url, e.issuer) }

func (e *keyEndpoint) load(ctx context.Context) (*keySet, error) {
	from, err := e.open(ctx)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	text, err := io.ReadAll(io.LimitReader(from, maxDocument+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxDocument {
		return nil, fmt.Errorf("it has more than %d bytes", maxDocument)
	}
	return parseKeys(text)
}

func (e *keyEndpoint) open(ctx context.Context) (io.ReadCloser, error) {
	if e.path != "" {
		return os.Open(e.path)
	}

	at := e.url
	if at == "" {
		provider, err := oidc.Discover(ctx, e.client, e.issuer)
		if err != nil {
			return nil, err
		}
		at = provider.KeysURL
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/jwk-set+json, application/json")
	res, err := e.client.Do(req)
	if err != nil {
		var outer *url.Error // This wrapper only repeats the URL.
		if errors.As(err, &outer) {
			err = outer.Err
		}
		return nil, err
	}

	if res.StatusCode != http.StatusOK {
		res.Body.Close()
		if to := res.Header.Get("Location"); to != "" {
			return nil, fmt.Errorf("the response is %s, to %.200q: redirections are not followed", res.Status, to)
		}
		return nil, fmt.Errorf("the response is %s", res.Status)
	}
	return res.Body, nil
}

// bearerTransport authenticates each request with the current token in a file, which Kubernetes rotates.
type bearerTransport struct {
	file string
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (b bearerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	token, err := inputs.ReadRegular(b.file)
	if err != nil {
		return nil, err
	}

	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return b.next.RoundTrip(req)
}
