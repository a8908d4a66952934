package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/config"
)

// ConsoleURL normalizes the console's address as a person types or pastes it.
func ConsoleURL(typed string) (*url.URL, error) {
	if !strings.Contains(typed, "://") {
		typed = "https://" + typed
	}
	u, err := url.Parse(typed)
	if err == nil {
		u = &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host), Path: strings.TrimRight(u.Path, "/")}
	}
	if err != nil || !config.SecureURL(u) {
		return nil, errors.New("give the console's address, such as https://chronik.example.com; http:// works only on this machine")
	}
	return u, nil
}

// AskConsole returns a cluster's identity provider and brokers. clusterCA may be nil. The machine's CAs are trusted too,
// because a console is often behind a proxy with a public certificate.
func AskConsole(ctx context.Context, console string, clusterCA *x509.CertPool) (oidc.LoginConfig, error) {
	found, err := askConsole(ctx, console, clusterCA)
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted && clusterCA != nil {
		found, err = askConsole(ctx, console, nil)
	}
	return found, suggestCA(err, "--certs-dir")
}

func askConsole(ctx context.Context, console string, roots *x509.CertPool) (none oidc.LoginConfig, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, console+oidc.ConfigPath, nil)
	if err != nil {
		return none, err
	}
	req.Header.Set("Accept", "application/json")
	resp, err := oidc.HTTPClient(roots).Do(req)
	if err != nil {
		return none, fmt.Errorf("asking the console for its identity provider: %w", err)
	}
	defer resp.Body.Close()
	var body struct {
		oidc.LoginConfig
		Error string `json:"error"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxFileBytes)).Decode(&body)
	switch {
	case body.Error != "":
		return none, fmt.Errorf("%s offers no single sign-on: %q", console, body.Error)
	case err != nil || resp.StatusCode != http.StatusOK || body.ClientID == "":
		return none, fmt.Errorf("%s offers no single sign-on (status %d): give the address in the nodes' --console-url", console, resp.StatusCode)
	}
	return body.LoginConfig, nil
}

// suggestCA names the flag that resolves an error about an untrusted certificate.
func suggestCA(err error, flag string) error {
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return fmt.Errorf("%w (chronik login %s names a private CA)", err, flag)
	}
	return err
}
