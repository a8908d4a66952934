package cli

import (
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestTheChartsTableWriterGetsOnlyWhatItNeeds(t *testing.T) {
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = savedSecret(t, "admin:sesame")
	})
	logInAs(t, "admin", "sesame")
	for _, topic := range []string{"shop.orders", "wages"} {
		must(t, "one\n", "produce", topic)
	}

	password := filepath.Join(t.TempDir(), "password")
	for _, topics := range []string{"*.eu", "shop.*,payments"} { // An upgrade of the release narrows the patterns.
		must(t, "", "pod", "admit-writer", "lake", "--topics", topics, "--group-prefix", "table-", "--new-password-file", password)
	}

	t.Setenv(session.UserVariable, "lake")
	t.Setenv(session.PasswordVariable, password)
	answers(t, "consume shop.orders --until-end", 0, "one")
	answers(t, "consume wages --until-end", 1, "wages")
	answers(t, "topic delete shop.orders --execute", 1, "shop.orders")
}
