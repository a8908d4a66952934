package cli

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// withLongConfig starts a node whose topic "long" has a value that no response can carry. Here it comes from the
// node's settings. A list that 0.8.0 has stored after appends has the same effect.
func withLongConfig(t *testing.T) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "long", "-p", "1")
	must(t, "", "topic", "alter", "long", "--set", "retention.ms=86400000", "--execute")
	closeLeft(t, n)

	cfg := config.Default()
	cfg.KafkaAddr = "127.0.0.1:0"
	cfg.AdminAddr = ""
	cfg.DataDir = dir
	cfg.Limits.WALFileBytes = 2 * config.MaxBatchBytes
	cfg.Limits.WALMaxBytes = 4 * config.MaxBatchBytes
	cfg.Kafka = map[string]string{"log.cleanup.policy": strings.Repeat("delete,", 5000) + "delete"}
	if err := cfg.Validate(); err != nil {
		t.Fatalf("%.300s", err)
	}

	n, err := node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLeft(t, n) })
	select {
	case <-n.Ready():
	case <-time.After(bound):
		t.Fatal("the node is not ready")
	}
	t.Setenv(session.BrokersVariable, n.KafkaAddr())
}

func TestDescribeDoesNotHideConfigsThatItCannotRead(t *testing.T) {
	withLongConfig(t)

	code, out, errs := chronik(t, "", "topic", "describe", "long")

	if !strings.Contains(out, "retention.ms") && !strings.Contains(errs, "cleanup.policy") {
		t.Errorf("neither the topic's config nor the cause: code %d, %s%s", code, out, errs)
	}
}

func TestALossIsNotOverlookedIfConfigsCannotBeRead(t *testing.T) {
	withLongConfig(t)

	code, out, errs := chronik(t, "", "topic", "alter", "long", "--set", "retention.ms=1000", "--dry-run")

	if code == 0 && !strings.Contains(errs, "the check for data loss failed") {
		t.Errorf("a shorter retention passes without a warning: %s%s", out, errs)
	}
}

func TestALongDefaultDoesNotEmptyTheResponseToACreation(t *testing.T) {
	withLongConfig(t)

	if code, _, errs := chronik(t, "", "topic", "create", "new", "-p", "1", "--timeout", "5s"); code != 0 {
		t.Errorf("code %d, %sthe topics:\n%s", code, errs, must(t, "", "topic", "list"))
	}
}

func TestProduceDoesNotOverlookTheRetentionIfConfigsCannotBeRead(t *testing.T) {
	withLongConfig(t)

	code, _, errs := chronik(t, `{"value":"old","timestamp":"2020-01-02T03:04:05Z"}`, "produce", "long", "--input", "json")

	if code != 1 || !strings.Contains(errs, "--allow-data-loss") {
		t.Errorf("a record that the retention deletes is not refused: %q", errs)
	}
}
