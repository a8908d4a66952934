package cli

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/node"
)

// A new identity must not inherit the votes and metadata in another node's log.
func TestAStartRefusesALogWithoutAnIdentity(t *testing.T) {
	old := t.TempDir()
	closeLeft(t, openLeft(t, old))
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", t.TempDir()
	log := filepath.Join(cfg.DataDir, "wal")
	if err := errors.Join(cfg.Validate(), os.Rename(filepath.Join(old, "wal"), log)); err != nil {
		t.Fatal(err)
	}
	before := contentOf(t, cfg.DataDir)
	n, err := node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
	if err == nil {
		closeLeft(t, n)
	}
	if !errors.Is(err, bootstrap.ErrForeignDir) {
		t.Errorf("got %v, want %v", err, bootstrap.ErrForeignDir)
	}
	if !maps.Equal(before, contentOf(t, cfg.DataDir)) {
		t.Fatal("the start changed the directory")
	}
	// An empty disk may be mounted there.
	if err := errors.Join(os.RemoveAll(log), os.MkdirAll(filepath.Join(log, "lost+found"), 0o755)); err != nil {
		t.Fatal(err)
	}
	closeLeft(t, openLeft(t, cfg.DataDir))
}
