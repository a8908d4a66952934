// Package tokenstest is an identity provider for tests. It listens on a loopback address.
package tokenstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/chronik-go/chronik/internal/auth/tokens"
)

// The issuer and the audience of good tokens.
const (
	Issuer   = "https://login.example.com"
	Audience = "kafka"
)

// Provider issues tokens, and publishes its keys.
type Provider struct {
	// Asked counts how often the keys were read over HTTPS.
	Asked atomic.Int32
	// Refreshes counts the requests with a refresh token.
	Refreshes atomic.Int32

	t      testing.TB
	server *httptest.Server
	logins logins
	mu     sync.Mutex
	keys   int // the number of keys made so far, which is also in the current key's id
	key    *ecdsa.PrivateKey
	answer http.HandlerFunc // in place of the keys, if it is not nil
}

// New starts a provider, which ends with the test.
func New(t testing.TB) *Provider {
	p := &Provider{t: t}
	p.logins = logins{claims: map[string]map[string]any{}, codes: map[string]*grant{}, devices: map[string]*grant{}, refresh: map[string]*grant{}}
	p.Rotate()
	p.server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.serveLogins(w, r) {
			return
		}
		p.Asked.Add(1)
		p.mu.Lock()
		answer := p.answer
		p.mu.Unlock()
		if answer == nil {
			answer = func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(p.Document()) }
		}
		answer(w, r)
	}))
	p.server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	p.server.StartTLS()
	t.Cleanup(p.server.Close)
	return p
}

// URL returns the issuer of the tokens that logins get. It has a discovery document, unlike Issuer.
func (p *Provider) URL() string { return p.server.URL }

// Client returns an HTTP client that trusts the provider's certificate.
func (p *Provider) Client() *http.Client { return p.server.Client() }

// CAFile writes the provider's certificate into a file, and returns its path.
func (p *Provider) CAFile() string {
	p.t.Helper()
	path := filepath.Join(p.t.TempDir(), "ca.crt")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw}), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// Rotate gives the provider a new key in place of the one that it had.
func (p *Provider) Rotate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		p.t.Fatal(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys++
	p.key = key
}

// Answer makes the provider respond with the given handler instead of its keys. nil restores the keys.
func (p *Provider) Answer(with http.HandlerFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answer = with
}

func (p *Provider) current() jose.JSONWebKey {
	p.mu.Lock()
	defer p.mu.Unlock()
	return jose.JSONWebKey{Key: p.key, KeyID: fmt.Sprint("key-", p.keys)}
}

// Document returns the public key in use, as a set.
func (p *Provider) Document() []byte {
	key := p.current()
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})
	if err != nil {
		p.t.Error(err)
	}
	return text
}

// File writes the public key in use into a file, and returns the file's address.
func (p *Provider) File() string {
	p.t.Helper()
	path := filepath.Join(p.t.TempDir(), "keys.json")
	if err := os.WriteFile(path, p.Document(), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return "file://" + filepath.ToSlash(path)
}

// Config returns the configuration of a node that reads the keys over HTTPS.
func (p *Provider) Config() tokens.Config {
	roots := x509.NewCertPool()
	roots.AddCert(p.server.Certificate())
	return tokens.Config{
		URL: p.server.URL + "/keys", Issuer: Issuer, Audience: []string{"other", Audience}, UserClaim: "sub", Skew: 30 * time.Second,
		Refresh: time.Hour, Backoff: time.Millisecond, MaxBackoff: 10 * time.Millisecond, Roots: roots, Logger: slog.New(slog.DiscardHandler),
	}
}

// Claims returns the claims of a valid token.
func Claims(user string, from time.Time, valid time.Duration) map[string]any {
	return map[string]any{"iss": Issuer, "aud": Audience, "sub": user, "iat": from.Unix(), "exp": from.Add(valid).Unix()}
}

// Token signs claims with the key in use.
func (p *Provider) Token(claims map[string]any) string {
	p.t.Helper()
	return Sign(p.t, jose.SigningKey{Algorithm: jose.ES256, Key: p.current()}, claims)
}

// Sign signs claims with any key.
func Sign(t testing.TB, key jose.SigningKey, claims map[string]any) string {
	t.Helper()
	signer, err := jose.NewSigner(key, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}
