package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// openUnlessCovered is enforcing with allow.everyone.if.no.acl.found=true.
func openUnlessCovered(t *testing.T, edit ...func(*config.Node)) (as func(user string)) {
	t.Helper()
	return enforcing(t, append(edit, func(c *config.Node) { c.Kafka[config.AllowWithoutACL] = "true" })...)
}

// enforcing starts a node that enforces ACLs, and logs in as its super user admin. The result changes the user of the
// commands, to admin or ann.
func enforcing(t *testing.T, edit ...func(*config.Node)) (as func(user string)) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"admins": "admin:open sesame\n", "password": "open sesame\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	single(t, append(edit, func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		c.BootstrapUserFile = filepath.Join(dir, "admins")
	})...)
	t.Setenv(session.PasswordVariable, filepath.Join(dir, "password"))
	t.Setenv(session.UserVariable, "admin")
	must(t, "open sesame\n", "user", "create", "ann", "--from", "-")
	must(t, "", "acl", "mode", "enforce")
	return func(user string) { t.Setenv(session.UserVariable, user) }
}

func TestAForbiddenGroupOrTopicHidesNoOtherGroup(t *testing.T) {
	long.Test(t)
	as := openUnlessCovered(t)
	must(t, "", "topic", "create", "t", "secret", "-p", "1")
	admin := kgo.SASL(scram.Auth{User: "admin", Pass: "open sesame"}.AsSha512Mechanism())
	for _, kind := range nodetest.GroupTypes {
		for prefix, topic := range map[string]string{"a-": "t", "b-": "t", "c-": "secret"} {
			nodetest.JoinGroup(t, os.Getenv(session.BrokersVariable), kind, prefix+kind, topic, admin)
		}
	}
	must(t, "", "acl", "allow", "bob", "all", "--group", "b-*", "--topic", "secret")

	as("ann")
	for _, kind := range nodetest.GroupTypes {
		answers(t, "group lag", 1, "a-"+kind+" Stable 1 t")
		for _, other := range nodetest.GroupTypes {
			both := "group describe a-" + kind + " b-" + other
			answers(t, both, 1, "group a-"+kind+": Stable")
			answers(t, both, 1, "b-"+other+": GROUP_AUTHORIZATION_FAILED")
			_, out, errs := chronik(t, "", "group", "describe", "a-"+kind, "c-"+other)
			if !strings.Contains(out, "group a-"+kind+": Stable") || strings.Contains(errs, "NOT_FOUND") {
				t.Errorf("a-%s beside c-%s:\n%s%s", kind, other, out, errs)
			}
		}
	}
}

// These are the commands of the notes on upgrading from 0.4.0.
func TestTheFirstACLsOnTheClusterCanKeepItsStatusOpen(t *testing.T) {
	long.Test(t)
	as := openUnlessCovered(t)
	must(t, "", "acl", "allow", "*", "describe,describe-configs", "--cluster")
	must(t, "", "acl", "allow", "ops", "alter,alter-configs", "--cluster")
	as("ann")
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "x\n", "produce", "t")
	must(t, "", "cluster", "status")
	must(t, "", "cluster", "restart-ready")
	must(t, "", "config", "show", "brokers")
}
