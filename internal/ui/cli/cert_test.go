package cli

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/certs"
)

// The commands make what a node reads, and replace the authority in the documented steps.
func TestCertificateCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(want string, args ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		code := Execute(append([]string{"cert"}, args...), nil, &out, &errs)
		if (code == 0) != (want == "") || !strings.Contains(errs.String(), want) {
			t.Fatalf("%v: exit %d, %s%s, want %q", args, code, out.String(), errs.String(), want)
		}
	}
	open := func(authorities int) {
		t.Helper()
		s, err := certs.Open("node-1", certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if id, err := (certs.Names{}).Node(s.Current().Leaf()); id != 1 || err != nil {
			t.Errorf("node %d, %v", id, err)
		}
		if err := s.Current().Leaf().VerifyHostname("h1.example"); err != nil {
			t.Error(err)
		}
		text, err := os.ReadFile(filepath.Join("node-1", certs.CAFile))
		if n := certs.Count(text); err != nil || n != authorities {
			t.Errorf("%d authorities, want %d, %v", n, authorities, err)
		}
	}
	run("chronik cert ca creates a CA", "node", "1", "h1.example")
	run("", "ca")
	run("--replace", "ca")
	run("is not a node id", "node", "h1.example", "h1.example")
	run("is not a host", "node", "1", "h1.example:9092")
	run("", "node", "1", "h1.example", "127.0.0.1", "::1")
	open(1)
	run("", "client", "alice")
	if c, err := certs.Client("alice"); err != nil || len(c.Certificates) != 1 {
		t.Errorf("a client's files: %v", err)
	}
	for _, secret := range []string{"ca/ca.key", "node-1/node.key", "alice/client.key"} {
		if info, err := os.Stat(secret); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", secret, info, err)
		}
	}
	run("", "ca", "--replace")
	run("has two CAs", "ca", "--replace")
	run("", "node", "1", "h1.example")
	open(2)
	run("", "ca", "--forget")
	run("", "node", "1", "h1.example")
	open(1)
}
