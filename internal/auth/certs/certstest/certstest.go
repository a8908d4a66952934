// Package certstest creates CAs and TLS certificates for tests.
package certstest

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
)

// Authority is a certificate authority that a test has made.
type Authority struct {
	*certs.Authority
	// PEM is its certificate.
	PEM []byte
	t   testing.TB
}

// New makes a CA.
func New(t testing.TB, name string) *Authority {
	t.Helper()
	p, err := certs.NewAuthority(name, 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		t.Fatal(err)
	}
	return &Authority{Authority: a, PEM: p.Certificate, t: t}
}

// Dir returns a new directory with the certificate of a node that is reached at 127.0.0.1 and
// localhost.
func (a *Authority) Dir(id int32) string {
	a.t.Helper()
	dir := a.t.TempDir()
	a.Renew(dir, id, time.Hour, a)
	return dir
}

// Renew replaces the files of a directory: a certificate for a node that is valid for the given duration, and the CAs
// that the node trusts.
func (a *Authority) Renew(dir string, id int32, valid time.Duration, trusted ...*Authority) {
	a.t.Helper()
	p, err := a.Node(id, []string{"127.0.0.1", "::1", "localhost"}, valid)
	if err != nil {
		a.t.Fatal(err)
	}
	var all []byte
	for _, ca := range trusted {
		all = append(all, ca.PEM...)
	}
	for name, data := range map[string][]byte{certs.CAFile: all, certs.NodeFile: p.Certificate, certs.KeyFile: p.Key} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			a.t.Fatal(err)
		}
	}
}

// ClientConfig returns the configuration of a client that trusts the CA. If name is not empty, the client has a
// certificate that is valid for the given duration.
func (a *Authority) ClientConfig(name string, valid time.Duration) *tls.Config {
	a.t.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	c.RootCAs.AppendCertsFromPEM(a.PEM)
	if name == "" {
		return c
	}
	p, err := a.Client(name, valid)
	if err != nil {
		a.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(p.Certificate, p.Key)
	if err != nil {
		a.t.Fatal(err)
	}
	c.Certificates = []tls.Certificate{pair}
	return c
}
