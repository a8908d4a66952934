package certs_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
)

func attribute(oid asn1.ObjectIdentifier, value any) pkix.RelativeDistinguishedNameSET {
	return pkix.RelativeDistinguishedNameSET{{Type: oid, Value: value}}
}

// The names are those that Java 17's X500Principal.getName returns for the same bytes.
func TestSubjectsAreFormattedAsInJava(t *testing.T) {
	cn, o, ou, c, dc, email := asn1.ObjectIdentifier{2, 5, 4, 3}, asn1.ObjectIdentifier{2, 5, 4, 10}, asn1.ObjectIdentifier{2, 5, 4, 11},
		asn1.ObjectIdentifier{2, 5, 4, 6}, asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
	for want, name := range map[string]pkix.RDNSequence{
		"CN=alice":                                  {attribute(cn, "alice")},
		"CN=alice,OU=b,OU=a,O=Acme\\, Inc.,C=DE":    {attribute(c, "DE"), attribute(o, "Acme, Inc."), attribute(ou, "a"), attribute(ou, "b"), attribute(cn, "alice")},
		"CN=\\ a\\#\\+\\\"b\\\\\\ ,DC=org":          {attribute(dc, "org"), attribute(cn, ` a#+"b\ `)},
		"CN=Jörg":                                   {attribute(cn, "Jörg")},
		"1.2.840.113549.1.9.1=#0c05614062632e,CN=x": {attribute(cn, "x"), attribute(email, "a@bc.")},
		"": {},
	} {
		raw, err := asn1.Marshal(name)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := certs.Subject(raw); err != nil || got != want {
			t.Errorf("%q, %v, want %q", got, err, want)
		}
	}
}

func FuzzSubject(f *testing.F) {
	raw, _ := asn1.Marshal(pkix.RDNSequence{attribute(asn1.ObjectIdentifier{2, 5, 4, 3}, "alice")})
	f.Add(raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if name, err := certs.Subject(raw); err != nil && name != "" {
			t.Errorf("%q with the error %v", name, err)
		}
	})
}

func TestRules(t *testing.T) {
	for _, c := range []struct{ rules, subject, want string }{
		{"", "CN=a,O=b", "CN=a,O=b"},
		{"DEFAULT", "CN=a", "CN=a"},
		{"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,DEFAULT", "CN=Kim,OU=ServiceUsers,O=x", "Kim"},
		{"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:CN=(.*?),OU=(.*?)/$1@$2/L, DEFAULT", "CN=Kim,OU=Admin", "kim@admin"},
		{"RULE:CN=(.*)/user\\/$1/U", "CN=kim", "USER/KIM"},
		{"RULE:CN=b/x/,RULE:N=a/y/", "CN=a", ""}, // a rule must match the whole subject
	} {
		rules, err := certs.ParseRules(c.rules)
		if err != nil {
			t.Errorf("%s: %v", c.rules, err)
			continue
		}
		got, err := rules.Name(c.subject)
		if got != c.want || (err != nil) != (c.want == "") || err != nil && !errors.Is(err, certs.ErrNoRule) {
			t.Errorf("%s: %q becomes %q, %v, want %q", c.rules, c.subject, got, err, c.want)
		}
	}
	for _, bad := range []string{"x", "RULE:a", "RULE:a/b", "RULE:a/b/,", "RULE:a/b/X", "RULE:a/$1/", "RULE:(?=a)/b/", "RULE:(a)\\1/b/", "DEFAULT DEFAULT"} {
		if _, err := certs.ParseRules(bad); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func FuzzRules(f *testing.F) {
	f.Add("RULE:^CN=(.*?),.*$/$1/L,DEFAULT", "CN=a,O=b")
	f.Fuzz(func(t *testing.T, text, subject string) {
		if rules, err := certs.ParseRules(text); err == nil {
			if _, err := rules.Name(subject); err != nil && !errors.Is(err, certs.ErrNoRule) {
				t.Error(err)
			}
		}
	})
}

func TestNodesAreKnownByTheirNames(t *testing.T) {
	ca := certstest.New(t, "ca")
	parse := func(p certs.PEM, err error) *x509.Certificate {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := certs.Replace(dir, "node", p, ca.PEM); err != nil {
			t.Fatal(err)
		}
		s, err := certs.Open(dir, certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return s.Current().Leaf()
	}
	node, client := parse(ca.Node(3, []string{"h3.example"}, time.Hour)), parse(ca.Client("h4.example", time.Hour))
	listed := certs.Names{"h4.example": 4, "h3.example": 3}
	if id, err := (certs.Names{}).Node(node); id != 3 || err != nil {
		t.Errorf("a node's certificate: %d, %v", id, err)
	}
	if id, err := (certs.Names{}).Node(client); err == nil {
		t.Errorf("a client's certificate is that of node %d", id)
	}
	if id, err := listed.Node(client); id != 4 || err != nil {
		t.Errorf("a name that is listed: %d, %v", id, err)
	}
	if _, err := (certs.Names{"h3.example": 5}).Node(node); err == nil {
		t.Error("a certificate for two nodes is accepted")
	}
}

// Files that can't be used are refused with their names, at the start and later.
func TestUnusableFiles(t *testing.T) {
	ca, other := certstest.New(t, "ca"), certstest.New(t, "other")
	log := slog.New(slog.DiscardHandler)
	for name, c := range map[string]struct {
		spoil func(dir string)
		want  string
	}{
		"missing": {func(dir string) { _ = os.Remove(filepath.Join(dir, certs.NodeFile)) }, "chronik cert node"},
		"no PEM":  {func(dir string) { _ = os.WriteFile(filepath.Join(dir, certs.CAFile), []byte("x"), 0o600) }, "no certificate in PEM"},
		"wrong key": {func(dir string) {
			b, _ := os.ReadFile(filepath.Join(ca.Dir(2), certs.KeyFile))
			_ = os.WriteFile(filepath.Join(dir, certs.KeyFile), b, 0o600)
		}, "do not belong together"},
		"expired": {func(dir string) { ca.Renew(dir, 1, -time.Minute, ca) }, "renew it"},
		"foreign": {func(dir string) { ca.Renew(dir, 1, time.Hour, other) }, "not signed by any CA in ca.crt"},
		"no authority": {func(dir string) {
			b, _ := os.ReadFile(filepath.Join(dir, certs.NodeFile))
			_ = os.WriteFile(filepath.Join(dir, certs.CAFile), b, 0o600)
		}, "is not a CA certificate"},
	} {
		dir := ca.Dir(1)
		s, err := certs.Open(dir, certs.Use{Peers: true}, log)
		if err != nil {
			t.Fatal(err)
		}
		before := s.Current()
		c.spoil(dir)
		if err := s.Reload(); err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), dir) || s.Current() != before {
			t.Errorf("%s, while it runs: %v", name, err)
		}
		if _, err := certs.Open(dir, certs.Use{Peers: true}, log); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, at the start: %v", name, err)
		}
	}
}

// likeOpenSSL makes a client that refuses a certificate say so as OpenSSL does: by an alert that is
// not encrypted.
type likeOpenSSL struct {
	net.Conn
	writes int
}

func (c *likeOpenSSL) Write(b []byte) (int, error) {
	if c.writes++; c.writes > 1 { // after the ClientHello
		_, err := c.Conn.Write([]byte{21, 3, 3, 0, 2, 2, 48}) // a fatal alert: unknown_ca
		return len(b), err
	}
	return c.Conn.Write(b)
}

func TestRefusalsByClientsAreExplained(t *testing.T) {
	ca, other := certstest.New(t, "ca"), certstest.New(t, "other")
	s, err := certs.Open(ca.Dir(1), certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0") // unlike a net.Pipe it takes the server's last alert, which nobody reads
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, openSSL := range []bool{false, true} {
		refused := make(chan error, 1)
		go func() {
			c, err := net.Dial("tcp", l.Addr().String())
			if err == nil && openSSL {
				c = &likeOpenSSL{Conn: c}
			}
			if err == nil {
				err = tls.Client(c, other.ClientConfig("", 0)).Handshake()
			}
			refused <- err
		}()
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := tls.Server(c, s.Server(certs.NoCertificate)).Handshake(); err == nil ||
			!strings.Contains(certs.Explain(err).Error(), "refused this node's certificate") {
			t.Errorf("like OpenSSL %v: %v", openSSL, certs.Explain(err))
		}
		if err := <-refused; err == nil {
			t.Error("the client takes a certificate of an unknown authority")
		}
	}
}

func TestAnEncryptedKeyIsCalledThat(t *testing.T) {
	ca := certstest.New(t, "ca")
	for _, block := range []*pem.Block{
		{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("secret")},
		{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("secret")},
	} {
		dir, key := ca.Dir(1), pem.EncodeToMemory(block)
		if err := os.WriteFile(filepath.Join(dir, certs.KeyFile), key, 0o600); err != nil {
			t.Fatal(err)
		}
		_, node := certs.Open(dir, certs.Use{}, slog.New(slog.DiscardHandler))
		_, client := certs.Client(dir)
		_, authority := certs.ReadAuthority(certs.PEM{Certificate: ca.PEM, Key: key})
		for _, err := range []error{node, client, authority} {
			if err == nil || !strings.Contains(err.Error(), "key is encrypted") {
				t.Errorf("%s: %v", block.Type, err)
			}
		}
	}
}

func TestAnExpiredCertificateIsRefusedWithoutPeers(t *testing.T) {
	ca, dir := certstest.New(t, "ca"), t.TempDir()
	ca.Renew(dir, 1, -time.Minute, ca)
	if _, err := certs.Open(dir, certs.Use{}, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "renew it") {
		t.Error(err)
	}
}
