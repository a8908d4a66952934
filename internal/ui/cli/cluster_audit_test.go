package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// The audit lists the open ports of a new node, and finds no fault in one that was closed by the
// steps of the manual, until its administrator has a password that stands in a manual.
func TestAuditSaysWhoGetsIn(t *testing.T) {
	long.TestOrRace(t)
	dir := t.TempDir()
	must(t, "", "cert", "ca", "--ca-dir", dir+"/ca")
	must(t, "", "cert", "node", "1", "127.0.0.1", "--ca-dir", dir+"/ca", "--out", dir+"/certs")
	wants := func(code int, lines ...string) {
		t.Helper()
		got, out, errs := chronik(t, "", "cluster", "audit")
		if got != code {
			t.Errorf("exit %d, want %d\n%s%s", got, code, out, errs)
		}
		for _, l := range lines {
			if !strings.Contains(out, l) {
				t.Errorf("the audit lacks %q:\n%s%s", l, out, errs)
			}
		}
	}
	t.Run("open", func(t *testing.T) {
		single(t, func(cfg *config.Node) { cfg.RaftAddr = fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1)) })
		wants(1, "FAULT: ACLs are off", "(--raft-addr) can join the cluster as a node",
			"note: node 1: programs on its own machine can use the listener PLAINTEXT")
	})
	t.Run("closed", func(t *testing.T) {
		file := func(name, text string) string {
			path := filepath.Join(dir, name)
			if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return path
		}
		admins := file("admins", "admin:u7Gk2nQw")
		t.Setenv("CHRONIK_CLIENT_CERTS_DIR", dir+"/ca")
		t.Setenv(session.UserVariable, "admin")
		t.Setenv(session.PasswordVariable, file("password", "u7Gk2nQw"))
		single(t, func(cfg *config.Node) {
			cfg.KafkaAddr, cfg.RaftAddr, cfg.CertsDir, cfg.BootstrapUserFile = "sasl_ssl://127.0.0.1:0",
				fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1)), dir+"/certs", admins
		})
		must(t, "", "acl", "mode", "trial", "--execute")
		wants(1, "FAULT: ACLs are in trial mode")
		must(t, "", "acl", "mode", "enforce")
		wants(0, "note: User:admin is a super user")
		must(t, "admin-secret\n", "user", "create", "admin", "--from", "-", "--execute")
		file("password", "admin-secret")
		wants(1, "FAULT: the super user admin has a well-known password")
	})
}
