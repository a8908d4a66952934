package cli

import (
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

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

// With another cluster's log, a node could win an election. The other nodes would then distrust
// their own metadata for good.
func TestAnotherClustersLogIsRefused(t *testing.T) {
	own, other := t.TempDir(), t.TempDir()
	closeLeft(t, openLeft(t, own))
	closeLeft(t, openLeft(t, other))
	disown(t, other)
	swap := func() {
		a, b, aside := filepath.Join(own, "wal"), filepath.Join(other, "wal"), filepath.Join(t.TempDir(), "wal")
		if err := errors.Join(os.Rename(a, aside), os.Rename(b, a), os.Rename(aside, b)); err != nil {
			t.Fatal(err)
		}
	}
	swap()
	if err := verifyDir(own, io.Discard); !errors.Is(err, errDamage) {
		t.Errorf("verify: got %v, want %v", err, errDamage)
	}
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", own
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Failed():
	case <-time.After(bound):
	}
	if err := n.Err(); !errors.Is(err, bootstrap.ErrForeignDir) {
		t.Errorf("start: got %v, want %v", err, bootstrap.ErrForeignDir)
	}
	closeLeft(t, n)
	swap()
	closeLeft(t, openLeft(t, own))
	closeLeft(t, openLeft(t, other))
}

// A start would delete the other node's replicas as leftovers.
func TestAnotherNodesSubdirectoryIsRefused(t *testing.T) {
	own, other := t.TempDir(), t.TempDir()
	closeLeft(t, openLeft(t, own))
	closeLeft(t, openLeft(t, other))
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", own
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, sub := range []string{"topics", "wal"} {
		swap := func() {
			a, b, aside := filepath.Join(own, sub), filepath.Join(other, sub), filepath.Join(t.TempDir(), sub)
			if err := errors.Join(os.Rename(a, aside), os.Rename(b, a), os.Rename(aside, b)); err != nil {
				t.Fatal(err)
			}
		}
		swap()
		if err := verifyDir(own, io.Discard); !errors.Is(err, errDamage) {
			t.Errorf("%s: verify: got %v, want %v", sub, err, errDamage)
		}
		n, err := node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			closeLeft(t, n)
		}
		if !errors.Is(err, bootstrap.ErrForeignDir) {
			t.Errorf("%s: start: got %v, want %v", sub, err, bootstrap.ErrForeignDir)
		}
		swap()
		closeLeft(t, openLeft(t, own))
	}
}

// disown removes the files that name the owner, which older releases do not write.
func disown(t *testing.T, dir string) {
	t.Helper()
	owners, _ := filepath.Glob(filepath.Join(dir, "*", "*owner@*"))
	for _, name := range owners {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDumpDoesNotReportTheOwnersFile(t *testing.T) {
	dir := t.TempDir()
	closeLeft(t, openLeft(t, dir))
	topics := filepath.Join(dir, "topics")
	if err := os.MkdirAll(filepath.Join(topics, "empty", "0.9", "0000000000000000"), 0o755); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := chronik(t, "", "log", "dump", topics); code != 0 || errs != "" {
		t.Errorf("got exit code %d and %q, want 0 and no message", code, errs)
	}
}
