package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func privateFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

const roleDenial = "acls: [{principal: '\"Role\":temps', deny: read, topic: pay}]"

func TestPrincipalsAreKeptAsTyped(t *testing.T) {
	single(t)
	const head = "PERMISSION PRINCIPAL HOST OPERATION RESOURCE "
	converse(t,
		exchange{"acl mode enforce --super-users ANONYMOUS,Group:*", 1, "", "matches nobody"},
		exchange{"acl mode enforce --super-users ANONYMOUS", 0, "", ""},
		exchange{"whoami", 0, "principal User:ANONYMOUS authentication none super user yes", ""},
		exchange{"whoami --token-file " + privateFile(t, "token", "a.b.c"), 1, "", "accepts no tokens"},
		exchange{"acl deny Group:* read --topic pay", 1, "", "matches nobody"},
		exchange{"apply -f " + privateFile(t, "f", "acls: [{principal: 'Group:*', deny: read, topic: pay}]"), 1, "*", "matches nobody"},
		exchange{"acl deny Group:temps read --topic pay", 0, "", "groups are not enabled"},
		exchange{"acl deny User:Group:temps read --topic pay", 0, "", "not the group"},
		exchange{"acl remove User:Group:temps --execute", 0, "", "1 removed"},
		exchange{"acl list --of Group:temps", 0, head + "Deny Group:temps * Read Topic:pay", ""},
		exchange{"acl deny User:Group:temps read --topic pay", 0, "", ""},
		exchange{"apply --execute -f " + privateFile(t, "f", roleDenial), 0, "*", "matches no client"})
	if _, out, _ := chronik(t, "", "cluster", "audit"); strings.Count(out, `FAULT: the ACL "Deny`) != 3 {
		t.Errorf("the audit says:\n%s", out)
	}
	converse(t,
		exchange{"apply --check --prune -f " + privateFile(t, "f", must(t, "", "export")), 0, "*", ""},
		exchange{"acl remove Group:temps --topic pay --execute", 0, "", "2 removed"},
		exchange{"acl remove Role:temps --execute", 0, "", "1 removed"},
		exchange{"acl allow group:temps read --topic pay", 0, "", "is written Group:NAME"},
		exchange{"acl list", 0, head + "Allow User:group:temps * Read Topic:pay", ""})
}

func TestALinkNamesADenialThatMatchesNobody(t *testing.T) {
	single(t)
	must(t, "", "acl", "mode", "enforce", "--super-users", "ANONYMOUS")
	must(t, "", "topic", "create", "pay")
	must(t, "", "apply", "--execute", "-f", privateFile(t, "f", roleDenial))
	source := privateFile(t, "old.properties", "bootstrap.servers="+os.Getenv(session.BrokersVariable))
	single(t, func(cfg *config.Node) { cfg.LinksDir = filepath.Dir(source) })
	must(t, "", "acl", "mode", "enforce", "--super-users", "ANONYMOUS")
	code, out, errs := chronik(t, "", "link", "create", "old", "--topics", "pay", "--acls", "--execute")
	if code != 0 || !strings.Contains(out+errs, "Role:temps") {
		t.Fatalf("code %d:\n%s%s", code, out, errs)
	}
	poll.Until(t, bound, "the status has the fault", func() bool {
		return strings.Contains(must(t, "", "link", "status"), `FAULT: link old: the ACL "Deny Role:temps`)
	})
}
