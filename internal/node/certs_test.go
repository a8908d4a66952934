package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// admitsTLS reports whether the node's first listener answers a client.
func admitsTLS(t *testing.T, n *testNode, as *tls.Config) bool {
	c := client(t, []*testNode{n}, kgo.DialTLSConfig(as), kgo.RequestRetries(0))
	return c.Ping(testContext(t)) == nil
}

// A company has issued the node's certificate, and only the clients of a team are admitted.
func TestTheIssuerOfANodeAdmitsNoClients(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	company, team := certstest.New(t, "company"), certstest.New(t, "team")
	mixed := t.TempDir()
	company.Renew(mixed, 1, time.Hour, team)
	member, other := team.ClientConfig("member", time.Hour), company.ClientConfig("other", time.Hour)
	member.RootCAs = other.RootCAs
	// Without this, Go would not show a certificate of an authority that the node does not ask for.
	other.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &other.Certificates[0], nil }
	for name, edit := range map[string]func(*config.Node){
		"a single node":              func(c *config.Node) { c.CertsDir, c.RaftAddr = mixed, "" },
		"a listener's own directory": func(c *config.Node) { c.KafkaAddr += "?certs=" + mixed },
		"a node for peers of the company": func(c *config.Node) {
			c.CertsDir, c.ClientCA, c.RaftAddr = company.Dir(1), filepath.Join(mixed, certs.CAFile), freePeers(t, 1)[0].Addr
		},
		"another path to the node's directory": func(c *config.Node) {
			c.CertsDir, c.ClientCA = company.Dir(1), filepath.Join(mixed, certs.CAFile)
			link := filepath.Join(t.TempDir(), "certs")
			if err := os.Symlink(c.CertsDir, link); err != nil {
				t.Fatal(err)
			}
			c.KafkaAddr += "?certs=" + link
		},
	} {
		n := newTestNode(t, 1, func(c *config.Node) { c.KafkaAddr, c.AdminAddr = "ssl://127.0.0.1:0", "127.0.0.1:0" }, edit)
		n.start()
		for as, want := range map[*tls.Config]bool{member: true, other: false} {
			if got := admitsTLS(t, n, as); got != want {
				t.Errorf("%s: admitted %v, want %v", name, got, want)
			}
			if n.cfg.CertsDir == "" {
				continue
			}
			web := http.Client{Transport: &http.Transport{TLSClientConfig: as, DisableKeepAlives: true}}
			res, err := web.Get("https://" + n.AdminAddr() + "/metrics")
			if err == nil {
				res.Body.Close()
			}
			if (err == nil) != want {
				t.Errorf("%s: the admin address: %v, want admitted %v", name, err, want)
			}
		}
	}
}

// The certificate names no node and is no authority's. ca.crt is needed only to verify others.
func TestASelfSignedCertificateServesClients(t *testing.T) {
	t.Parallel()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name, kind string, der []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(certs.NodeFile, "CERTIFICATE", cert)
	write(certs.KeyFile, "PRIVATE KEY", private)
	with := func(listener, raft string) *testNode {
		return newTestNode(t, 1, func(c *config.Node) { c.CertsDir, c.KafkaAddr, c.RaftAddr = dir, listener, raft })
	}
	wantError(t, with("ssl://127.0.0.1:0", "").open(), certs.CAFile, "client-auth=none")
	wantError(t, with("sasl_ssl://127.0.0.1:0", freePeers(t, 1)[0].Addr).open(), certs.CAFile, "other nodes")
	with("sasl_ssl://127.0.0.1:0", "").start()
	encrypting := with("ssl://127.0.0.1:0?client-auth=none", "")
	encrypting.start()

	write(certs.CAFile, "CERTIFICATE", cert)
	verifying := with("ssl://127.0.0.1:0", "")
	verifying.start()
	as, err := certs.Client(dir)
	if err != nil {
		t.Fatal(err)
	}
	as.ServerName, as.Certificates = "localhost", nil
	if !admitsTLS(t, encrypting, as) || admitsTLS(t, verifying, as) {
		t.Error("only the listener with client-auth=none must admit a client without a certificate")
	}
}
