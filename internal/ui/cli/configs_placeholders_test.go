package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// fromProvider gives a node one broker config, whose value comes from an environment variable through a placeholder.
func fromProvider(t *testing.T, name, value string) func(*config.Node) {
	file := "config.providers=env\n" +
		"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n" +
		name + "=${env:V}\n"
	return func(cfg *config.Node) {
		read := func(string) ([]byte, error) { return []byte(file), nil }
		environ := []string{"CHRONIK_CONFIG=server.properties", "V=" + value}
		if _, err := config.Load(cfg, pflag.NewFlagSet("", pflag.ContinueOnError), environ, read); err != nil {
			t.Fatal(err)
		}
	}
}

// bothWays runs a test with a broker config that is written out, and with one that has a placeholder.
func bothWays(t *testing.T, name, value string, test func(t *testing.T, edit func(*config.Node))) {
	t.Run("written out", func(t *testing.T) { test(t, func(cfg *config.Node) { cfg.Kafka[name] = value }) })
	t.Run("placeholder", func(t *testing.T) { test(t, fromProvider(t, name, value)) })
}

func TestAMirrorKeepsWhatItsSourceKeeps(t *testing.T) {
	bothWays(t, "log.retention.ms", "-1", func(t *testing.T, edit func(*config.Node)) {
		single(t, edit)
		must(t, "", "topic", "create", "ledger", "-p", "1")
		source := privateFile(t, "old.properties", "bootstrap.servers="+os.Getenv(session.BrokersVariable))

		single(t, func(cfg *config.Node) { cfg.LinksDir = filepath.Dir(source) })
		must(t, "", "link", "create", "old", "--topics", "ledger", "--execute")
		poll.Until(t, bound, "the mirror exists", func() bool { return strings.Contains(must(t, "", "topic", "list"), "ledger") })

		mirror := strings.Join(strings.Fields(must(t, "", "topic", "describe", "ledger")), " ")
		if !strings.Contains(mirror, " retention.ms=-1") {
			t.Errorf("the source keeps its records forever, and the mirror is %s", mirror)
		}
	})
}

func TestPruningKeepsASuperUserOfTheNodesFile(t *testing.T) {
	bothWays(t, config.SuperUsers, "User:rescue", func(t *testing.T, edit func(*config.Node)) {
		single(t, edit, func(cfg *config.Node) {
			cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
			cfg.BootstrapUserFile = savedSecret(t, "admin:sesame")
		})
		logInAs(t, "admin", "sesame")
		t.Setenv("RESCUE_PASSWORD", "first")
		applied(t, "users: [{name: rescue, password: {env: RESCUE_PASSWORD}}]", "--execute", 0, "all changes")

		_, out, errs := chronik(t, "users: []", "apply", "-f", "-", "--execute", "--prune-all")
		if !strings.Contains(must(t, "", "user", "list"), "rescue") {
			t.Errorf("the super user was deleted:\n%s%s", out, errs)
		}
	})
}

func TestProduceSendsARecordThatTheTopicAllows(t *testing.T) {
	bothWays(t, "message.max.bytes", "4000000", func(t *testing.T, edit func(*config.Node)) {
		single(t, edit)
		must(t, "", "topic", "create", "t", "-p", "1")
		must(t, strings.Repeat("x", 2_000_000), "produce", "t")
	})
}

func TestTheAuditDoesNotTakeAPlaceholderForASuperUser(t *testing.T) {
	single(t, fromProvider(t, config.SuperUsers, "User:ANONYMOUS"))
	_, out, _ := chronik(t, "", "cluster", "audit")
	for line := range strings.Lines(out) {
		if strings.Contains(line, "${env:V} is a super user") || strings.Contains(line, "matches nobody") {
			t.Errorf("the audit says: %s", line)
		}
	}
}
