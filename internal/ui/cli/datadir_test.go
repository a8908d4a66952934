package cli

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func flip(t *testing.T, file string, at int64) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 0x10
	if err := os.WriteFile(file, b, 0o644); err != nil {
		t.Fatal(err)
	}
}

// openLeft starts a node with a data directory that the test examines later.
func openLeft(t *testing.T, dir string) *node.Node {
	t.Helper()
	n, err := tryOpen(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Ready():
	case <-time.After(bound):
		t.Fatal("the node is not ready")
	}
	t.Setenv(session.BrokersVariable, n.KafkaAddr())
	return n
}

// tryOpen starts a node in dir, and does not wait until it is ready.
func tryOpen(t *testing.T, dir string) (*node.Node, error) {
	t.Helper()
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", dir
	cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 2*config.MaxBatchBytes, 4*config.MaxBatchBytes
	cfg.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0"}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	return node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
}

func closeLeft(t *testing.T, n *node.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Fatal(err)
	}
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
