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

func TestALinkCopiesDenialsAndOffsetsWithoutBeingAsked(t *testing.T) {
	single(t)
	must(t, "", "acl", "mode", "enforce", "--super-users", "ANONYMOUS")
	must(t, "a\nb\n", "produce", "pay")
	must(t, "", "consume", "pay", "--group", "payroll", "--count", "2")
	must(t, "", "acl", "allow", "bob", "read", "--topic", "*")
	must(t, "", "acl", "deny", "eve", "read", "--topic", "*")

	source := privateFile(t, "old.properties", "bootstrap.servers="+os.Getenv(session.BrokersVariable))
	single(t, func(cfg *config.Node) { cfg.LinksDir = filepath.Dir(source) })
	converse(t,
		exchange{"link create old --topics pay --execute", 1, "", "every client could read the mirrors"},
		exchange{"acl mode enforce --super-users ANONYMOUS", 0, "*", ""},
		exchange{"link create old --topics pay --execute", 0, "*", "only the source's denials"})

	poll.Until(t, bound, "the mirror exists", func() bool { return strings.Contains(must(t, "", "topic", "list"), "pay") })
	acls := strings.Join(strings.Fields(must(t, "", "acl", "list")), " ")
	if !strings.Contains(acls, "Deny User:eve * Read Topic:pay") || strings.Contains(acls, "bob") {
		t.Errorf("the ACLs are %s", acls)
	}

	must(t, "", "link", "promote", "old", "--all", "--execute")
	must(t, "c\n", "produce", "pay")
	if got := must(t, "", "consume", "pay", "--group", "payroll", "--count", "1"); got != "c\n" {
		t.Errorf("after the promotion the group reads %q", got)
	}
}
