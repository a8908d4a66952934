package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// The commands that lead from a node with its first administrator to enforced ACLs.
func TestAClusterIsClosedFromTheCommandLine(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	admins := file("admins", "# the first\nadmin:open sesame")
	single(t, func(cfg *config.Node) { cfg.KafkaAddr, cfg.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", admins })
	as := func(user, password string) {
		t.Setenv(session.UserVariable, user)
		t.Setenv(session.PasswordVariable, file(user, password))
	}
	as("admin", "wrong")
	if code, _, errs := chronik(t, "", "topic", "list"); code == 0 || !strings.Contains(errs, `refuses the user "admin"`) {
		t.Fatalf("with a wrong password: code %d, %s", code, errs)
	}
	as("admin", "open sesame")
	must(t, "", "topic", "create", "orders-1", "-p", "1")
	must(t, "", "topic", "create", "wages", "-p", "1")
	billing := strings.TrimSpace(must(t, "", "user", "create", "billing"))
	must(t, "chosen by me\n", "user", "create", "audit", "--from", "-")
	if out := must(t, "", "user", "list"); !strings.Contains(out, "billing") || !strings.Contains(out, "SCRAM-SHA-256,SCRAM-SHA-512") {
		t.Errorf("users:\n%s", out)
	}
	must(t, "", "acl", "mode", "off", "--execute")
	if code, _, errs := chronik(t, "", "acl", "list"); code == 0 || !strings.Contains(errs, "chronik acl mode trial") {
		t.Errorf("while ACLs are off: code %d, %s", code, errs)
	}
	must(t, "", "acl", "mode", "trial")
	must(t, "", "acl", "allow", "billing", "read,write", "--topic", "orders-*", "--group", "billing")
	must(t, "", "acl", "deny", "*", "delete", "--topic", "wages")
	if out := must(t, "", "acl", "list", "--of", "billing"); strings.Count(out, "Allow") != 4 || !strings.Contains(out, "Topic:orders-*") {
		t.Errorf("ACLs of billing:\n%s", out)
	}
	must(t, "", "acl", "mode", "enforce")
	answers(t, "acl mode off", 1, "would no longer be enforced")
	answers(t, "acl mode trial", 1, "would no longer be enforced")
	answers(t, "config alter brokers --set authorizer.mode=off", 1, "would no longer be enforced")
	answers(t, "config alter brokers --unset authorizer.mode", 1, "would no longer be enforced")
	answers(t, "config alter brokers --set allow.everyone.if.no.acl.found=TRUE", 1, "that no ACL covers")
	must(t, "", "config", "alter", "brokers", "--set", "allow.everyone.if.no.acl.found=false")
	answers(t, "user create billing", 1, "billing exists")

	as("billing", billing)
	must(t, "one\n", "produce", "orders-1")
	if out := must(t, "", "consume", "orders-1", "--until-end"); out != "one\n" {
		t.Errorf("consumed %q", out)
	}
	if out := must(t, "", "topic", "list"); strings.Contains(out, "wages") || !strings.Contains(out, "orders-1") {
		t.Errorf("billing sees\n%s", out)
	}
	for _, args := range [][]string{{"acl", "list"}, {"acl", "mode", "off"}, {"user", "create", "x"}, {"topic", "create", "mine", "-p", "1"}} {
		if code, _, errs := chronik(t, "", args...); code == 0 || !strings.Contains(errs, "AUTHORIZATION_FAILED") {
			t.Errorf("billing: %s: code %d, %s", args, code, errs)
		}
	}
	as("admin", "open sesame")
	must(t, "", "acl", "remove", "billing", "--topic", "orders-*", "--execute")
	must(t, "", "user", "delete", "audit", "--execute")
	as("audit", "chosen by me")
	if code, _, _ := chronik(t, "", "topic", "list"); code == 0 {
		t.Error("a deleted user can log in")
	}
}

func TestBadAccessCommandsSayWhatToDo(t *testing.T) {
	beside(t)
	single(t)
	for want, args := range map[string][]string{
		"name a resource: --topic":                {"acl", "allow", "a", "read"},
		"is not a valid operation: use one of":    {"acl", "allow", "a", "fly", "--topic", "t"},
		"an ACL is for one address":               {"acl", "allow", "a", "read", "--topic", "t", "--host", "db"},
		"user nobody does not exist":              {"user", "delete", "nobody", "--execute"},
		"--user and --password-file must be used": {"user", "list", "--user", "a"},
		"ACLs can be enforced only by a super ":   {"acl", "mode", "enforce"},
	} {
		if code, _, errs := chronik(t, "", args...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}
