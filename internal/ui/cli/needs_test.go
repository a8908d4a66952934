package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// team is a node with a schema registry, the topics payments-orders and other, and the group payments-billing.
type team struct {
	t     *testing.T
	as    func(user string)
	files *strings.Replacer // for the words in capitals in a command line
}

func startTeam(t *testing.T) team {
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	registry := fmt.Sprint("127.0.0.1:", ports[0])
	as := enforcing(t, func(c *config.Node) {
		c.Registry.Addr = registry
		c.Kafka["offsets.topic.num.partitions"] = "1"
	})

	dir := t.TempDir()
	for name, text := range map[string]string{
		"schema": `{"type":"record","name":"A","fields":[{"name":"a","type":"int"}]}`,
		"topics": "topics:\n  - name: payments-applied\n    partitions: 1\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	m := team{t, as, strings.NewReplacer("REGISTRY", "--registry="+registry, "SCHEMA", filepath.Join(dir, "schema"), "TOPICS", filepath.Join(dir, "topics"))}
	m.administer(
		"topic create payments-orders other -p 2 -c retention.ms=1d",
		"schema register payments-orders-value SCHEMA REGISTRY",
		"produce payments-orders --subject payments-orders-value",
		"group seek payments-billing -t payments-orders --to start --execute",
	)
	return m
}

// run runs a command line as a user. The output has both streams, with single spaces between words.
func (m team) run(user, line string) (code int, output string) {
	m.as(user)
	code, out, errs := chronik(m.t, `{"a":1}`+"\n", strings.Fields(m.files.Replace(line))...)
	return code, strings.Join(strings.Fields(out+errs), " ")
}

func (m team) administer(lines ...string) {
	m.t.Helper()
	for _, line := range lines {
		if code, output := m.run("admin", line); code != 0 {
			m.t.Fatalf("%s: %s", line, output)
		}
	}
}

// attempt is a command of the user ann.
type attempt struct {
	command string
	code    int
	says    string
	grants  []string // the commands that it suggests, after "chronik acl allow ann"
}

var suggestion = regexp.MustCompile(`chronik acl allow ann (\S+ (?:--cluster|--\S+ \S+))`)

func (m team) try(all ...attempt) {
	m.t.Helper()
	for _, a := range all {
		code, output := m.run("ann", a.command)

		var grants []string
		for _, match := range suggestion.FindAllStringSubmatch(output, -1) {
			grants = append(grants, match[1])
		}
		if code != a.code || !strings.Contains(output, a.says) || !slices.Equal(grants, a.grants) {
			m.t.Errorf("%s: want code %d, %q and the grants %q, got code %d: %s", a.command, a.code, a.says, a.grants, code, output)
		}
	}
}

func works(command, says string) attempt { return attempt{command: command, says: says} }

func lacks(command string, grants ...string) attempt {
	return attempt{command: command, code: 1, grants: grants}
}

// manualGrants returns the grants of the page on single sign-on, for ann.
func manualGrants(t *testing.T) (lines []string) {
	page, err := os.ReadFile("../../../docs/sso.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(`(?m)^chronik acl allow Group:payments (.*)$`).FindAllSubmatch(page, -1) {
		lines = append(lines, "acl allow ann "+strings.ReplaceAll(string(match[1]), "'", ""))
	}
	if len(lines) != 4 {
		t.Fatalf("the page has these grants: %q", lines)
	}
	return lines
}

func TestAMemberWithTheManualsGrants(t *testing.T) {
	m := startTeam(t)
	grants := manualGrants(t)

	m.administer(grants[:2]...)
	m.try(
		works("topic list", "LEADERLESS payments-orders 2 1 0"),
		works("topic describe payments-orders", "retention.ms=86400000 PARTITION LEADER"),
		works("topic describe payments-orders --all-configs", "note: sizes are not shown"),
		works("produce payments-orders --subject payments-orders-value REGISTRY", "1 records"),
		works("consume payments-orders -e --where a=1 REGISTRY", `{"a":1}`),
		works("consume payments-orders -g payments-reader -n 1 REGISTRY", `{"a":1}`),
		works("group list", "payments-billing classic Empty"),
		works("group lag", "payments-billing Empty 0 payments-orders 2 2"),
		works("group describe payments-billing", "lag 2"),
		works("group offsets payments-billing", "payments-orders 1 0"),
		works("group reset-offsets payments-billing --to end --execute", "2 offsets of group payments-billing moved"),
		works("group delete-offsets payments-billing -t payments-orders --execute", "deleted"),
		works("group delete payments-reader --execute", "payments-reader deleted"),
		works("config show group:payments-billing --all", "share.auto.offset.reset"),
		works("client list", "Only your own clients are listed"),
		works("txn list", "only the transactional ids that you may describe"),
		works("schema list REGISTRY", "payments-orders-value 1"),
		works("schema register payments-orders-value SCHEMA REGISTRY", "version 1"),

		lacks("topic create payments-new", "create --topic payments-new"),
		lacks("produce payments-new", "create --topic payments-new"),
		lacks("apply -f TOPICS --execute", "create --topic payments-applied"),
		lacks("topic alter payments-orders --set retention.ms=2d", "alter-configs --topic payments-orders"),
		lacks("topic grow payments-orders -p 3 --execute", "alter --topic payments-orders"),
		lacks("topic trim payments-orders --before end --execute", "delete --topic payments-orders"),
		lacks("topic erase payments-orders --key k", "delete --topic payments-orders"),
		lacks("topic delete payments-orders --execute", "delete --topic payments-orders"),
		lacks("config alter group:payments-jobs --set share.auto.offset.reset=earliest", "alter-configs --group payments-jobs"),
		lacks("schema compatibility payments-orders-value --set NONE REGISTRY", "alter-configs --topic _schemas/payments-orders-value"),
		lacks("produce other", "write --topic other"),
		lacks("consume other -g others -n 1", "read --topic other", "read --group others"),
		lacks("consume payments-orders --share others --ack accept -n 1", "read --group others"),
		lacks("txn describe tx", "describe --transactional-id tx"),
		lacks("topic restore payments-orders --as payments-old", "alter --cluster"),
		lacks("cluster status", "describe --cluster"),
		lacks("quota list", "describe-configs --cluster"),
	)

	m.administer(grants[2:]...)
	m.try(
		works("topic create payments-new -p 3", "payments-new created: 3 partitions, replication factor 1"),
		works("apply -f TOPICS --execute", "all changes were made"),
		works("topic alter payments-new --set retention.ms=2d --execute", "altered"),
		works("topic grow payments-new -p 4 --execute", "has 4 partitions"),
		works("topic trim payments-orders --before end --execute", "PARTITION START"),
		works("topic delete payments-new --execute", "deleted"),
		works("config alter group:payments-jobs --set share.auto.offset.reset=earliest", ""),
		works("schema compatibility payments-orders-value --set NONE REGISTRY", ""),
	)
}

func TestAMemberWhoMayOnlyCreateReadAndWrite(t *testing.T) {
	m := startTeam(t)
	m.administer("acl allow ann create,read,write --topic payments-*", "acl allow ann create --topic blind")
	configs := []string{"describe-configs --topic payments-orders"}
	schemas := []string{"read --topic _schemas"}

	m.try(
		works("topic create payments-six -p 6", "payments-six created: 6 partitions, replication factor 1"),
		works("topic create payments-default", "payments-default created: 1 partitions, replication factor 1"),
		works("topic create blind -p 2", "blind created: 2 partitions, the default replication factor"),
		works("group list", "only the groups that you may describe are listed"),
		attempt{"topic describe payments-orders", 0, "2 partitions PARTITION LEADER", configs},
		attempt{"topic describe payments-orders -o json", 0, `"configs": null, "configs_hidden": true`, configs},
		attempt{"topic describe payments-orders --all-configs", 1, "PARTITION LEADER", configs},
		lacks("topic delete payments-six --execute=false", "delete --topic payments-six"),
		attempt{"consume payments-orders -e --decode", 1, "can't be read", schemas},
		lacks("produce payments-orders --subject payments-orders-value", schemas...),
		lacks("consume payments-orders -g payments-billing -n 1", "read --group payments-billing"),
		lacks("group describe payments-billing", "describe --group payments-billing"),
		lacks("group seek payments-billing --to end", "read --group payments-billing"),
		lacks("group delete payments-billing --execute", "delete --group payments-billing"),
	)

	// The suggested commands are enough, also for a topic that only the group's offsets name.
	m.administer("group seek payments-billing -t other --to start --execute", "acl allow ann describe --topic other")
	for _, grant := range []string{"read --group payments-billing", "read --topic other"} {
		m.try(lacks("group seek payments-billing --to end --execute", grant))
		m.administer("acl allow ann " + grant)
	}
	m.try(works("group seek payments-billing --to end --execute", "4 offsets"))

	m.administer("acl allow ann describe-configs --topic payments-orders")
	m.try(attempt{"topic describe payments-orders secret", 1, "retention.ms=86400000", []string{"describe,describe-configs --topic secret"}})
}

func TestTheNeedsNameExistingCommandsAndFlags(t *testing.T) {
	for path := range commandNeeds {
		cmd, rest, err := rootCommand().Find(strings.Fields(path))
		if err != nil || len(rest) > 0 || cmd.CommandPath() != "chronik "+path {
			t.Fatalf("there is no command %q", path)
		}
		needsOf(cmd) // It panics for an unknown flag.
	}
}

func TestDescribingAPermittedTopicProvokesNoDenial(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	m := team{t, enforcing(t, func(c *config.Node) { c.AuditLog = file }), strings.NewReplacer()}
	m.administer("topic create payments-orders")
	m.administer(manualGrants(t)[:2]...)
	m.try(works("topic describe payments-orders", "note: sizes are not shown"))

	text, err := os.ReadFile(file)
	if err != nil || strings.Contains(string(text), "a request was refused") {
		t.Errorf("%v: %s", err, text)
	}
}
