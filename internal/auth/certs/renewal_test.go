package certs_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
)

// The log mentions a certificate every day of its last two weeks, and after its end with the reason
// for which other nodes refuse it.
func TestTheLogAsksForANewCertificateEveryDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		issued, err := certs.NewAuthority("ca", 100*day)
		if err != nil {
			t.Fatal(err)
		}
		a, err := certs.ReadAuthority(issued)
		if err != nil {
			t.Fatal(err)
		}
		p, err := a.Node(1, []string{"localhost"}, 30*day+time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := certs.Replace(dir, "node", p, issued.Certificate); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		s, err := certs.Open(dir, certs.Use{Peers: true}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		for range 33 * 24 {
			<-time.After(time.Hour)
			s.Check()
		}
		text := log.String()
		if n := strings.Count(text, "must be renewed"); n != 14 && n != 15 {
			t.Errorf("%d warnings in two weeks", n)
		}
		if n := strings.Count(text, "the node's certificate has expired"); n != 2 && n != 3 {
			t.Errorf("%d errors in the days after the end", n)
		}
	})
}

// revoke takes back the certificates of a name in the directory of a node, which notices it.
func (n *peerNode) revoke(dir, name string) {
	n.t.Helper()
	if err := certs.Revoke(dir, name); err != nil {
		n.t.Fatal(err)
	}
	if err := n.store.Reload(); err != nil {
		n.t.Fatal(err)
	}
	n.secure.Renew(n.t.Context())
}

// A node that was removed comes back neither with the connections that it has nor with its
// certificate, also with an empty directory and another process. It gets in with a certificate that
// was issued later.
func TestATakenBackCertificateOpensNoPeerPort(t *testing.T) {
	ca := certstest.New(t, "ca")
	dirs := []string{ca.Dir(1), ca.Dir(2)}
	server, gone := startPeer(t, 1, dirs[0], false), startPeer(t, 2, dirs[1], false)
	if err := gone.call(1, server); err != nil {
		t.Fatal(err)
	}
	server.revoke(dirs[0], "node-2")
	if err := gone.call(1, server); err == nil {
		t.Error("the node goes on")
	}
	if err := startPeer(t, 2, dirs[1], false).call(1, server); err == nil {
		t.Error("the node comes back with its certificate")
	}
	if !strings.Contains(server.reasons(), "the certificate of CN=node-2 was revoked") {
		t.Errorf("reasons: %s", server.reasons())
	}
	if err := startPeer(t, 2, ca.Dir(2), false).call(1, server); err != nil {
		t.Errorf("with a new certificate: %v", err)
	}
}

// Two clusters may have one authority.
func TestNodesOfAnotherClusterAreRefused(t *testing.T) {
	ca := certstest.New(t, "ca")
	in := func(cluster string, id int32) *peerNode {
		ca.Cluster = cluster
		return startPeer(t, id, ca.Dir(id), false)
	}
	server := in("orders", 1)
	for i, cluster := range []string{"orders", "billing", ""} {
		if err := in(cluster, int32(2+i)).call(1, server); (err == nil) != (cluster != "billing") {
			t.Errorf("a node of the cluster %q: %v", cluster, err)
		}
	}
}

func TestABadListOfRevokedCertificatesIsRefused(t *testing.T) {
	ca := certstest.New(t, "ca")
	dir := ca.Dir(1)
	s, err := certs.Open(dir, certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := certs.Revoke(dir, "alice, of sales"); err != nil {
		t.Fatal(err)
	}
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	revoked := func(name string) bool {
		return s.Revoked(ca.ClientConfig(name, time.Hour).Certificates[0].Leaf) != nil
	}
	if revoked("alice, of sales") || revoked("bob") {
		t.Error("a certificate that was issued later, or of another name, is refused")
	}
	for _, text := range []string{"CN=alice\n", "2006-01-02T15:04:05Z\n", "# fine\nyesterday CN=alice\n"} {
		if err := os.WriteFile(filepath.Join(dir, certs.RevokedFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.Reload(); err == nil || !strings.Contains(err.Error(), certs.RevokedFile+": line ") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
