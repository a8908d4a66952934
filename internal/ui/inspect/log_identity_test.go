//go:build unix

package inspect_test

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/ui/inspect"
)

// usedDir returns the data directory of a stopped node.
func usedDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	closeLeft(t, openLeft(t, dir))
	return dir
}

// swapSubdirs exchanges a subdirectory between two data directories.
func swapSubdirs(t *testing.T, own, other, sub string) {
	t.Helper()
	a, b, aside := filepath.Join(own, sub), filepath.Join(other, sub), filepath.Join(t.TempDir(), sub)
	if err := errors.Join(os.Rename(a, aside), os.Rename(b, a), os.Rename(aside, b)); err != nil {
		t.Fatal(err)
	}
}

// refusal returns the error of opening a node in dir.
func refusal(t *testing.T, dir string) error {
	t.Helper()
	n, err := tryOpen(t, dir)
	if err == nil {
		closeLeft(t, n)
	}
	return err
}

// A new identity must not inherit the votes and metadata in another node's log.
func TestAStartRefusesALogWithoutAnIdentity(t *testing.T) {
	old, dir := usedDir(t), t.TempDir()
	log := filepath.Join(dir, "wal")
	if err := os.Rename(filepath.Join(old, "wal"), log); err != nil {
		t.Fatal(err)
	}
	before := contentOf(t, dir)
	if err := refusal(t, dir); !errors.Is(err, bootstrap.ErrForeignDir) {
		t.Errorf("got %v, want %v", err, bootstrap.ErrForeignDir)
	}
	if !maps.Equal(before, contentOf(t, dir)) {
		t.Fatal("the start changed the directory")
	}
	// An empty disk may be mounted there.
	if err := errors.Join(os.RemoveAll(log), os.MkdirAll(filepath.Join(log, "lost+found"), 0o755)); err != nil {
		t.Fatal(err)
	}
	closeLeft(t, openLeft(t, dir))
}

// Both subdirectories may be disks of their own. A new node would delete replicas found there.
func TestANewNodeTakesOnlyEmptyDisks(t *testing.T) {
	for sub, want := range map[string]error{
		"wal/lost+found": nil, "topics": nil, "topics/lost+found": nil, "topics/orders/0.5": bootstrap.ErrForeignDir,
		"topics/.orders/0.5": bootstrap.ErrForeignDir, "topics/photos": bootstrap.ErrForeignDir, "pg_wal": bootstrap.ErrForeignDir,
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := refusal(t, dir); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", sub, err, want)
		} else if err == nil {
			closeLeft(t, openLeft(t, dir))
		}
	}
}

// With another cluster's log, a node could win an election. The other nodes would then distrust
// their own metadata for good.
func TestAnotherClustersLogIsRefused(t *testing.T) {
	own, other := usedDir(t), usedDir(t)
	disown(t, other)
	swapSubdirs(t, own, other, "wal")
	if err := inspect.Verify(own, io.Discard); !errors.Is(err, inspect.ErrDamage) {
		t.Errorf("verify: got %v, want %v", err, inspect.ErrDamage)
	}
	n, err := tryOpen(t, own)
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
	swapSubdirs(t, own, other, "wal")
	closeLeft(t, openLeft(t, own))
	closeLeft(t, openLeft(t, other))
}

// A start would delete the other node's replicas as leftovers.
func TestAnotherNodesSubdirectoryIsRefused(t *testing.T) {
	own, other := usedDir(t), usedDir(t)
	for _, sub := range []string{"topics", "wal"} {
		swapSubdirs(t, own, other, sub)
		if err := inspect.Verify(own, io.Discard); !errors.Is(err, inspect.ErrDamage) {
			t.Errorf("%s: verify: got %v, want %v", sub, err, inspect.ErrDamage)
		}
		if err := refusal(t, own); !errors.Is(err, bootstrap.ErrForeignDir) {
			t.Errorf("%s: start: got %v, want %v", sub, err, bootstrap.ErrForeignDir)
		}
		swapSubdirs(t, own, other, sub)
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
	topics := filepath.Join(usedDir(t), "topics")
	if err := os.MkdirAll(filepath.Join(topics, "empty", "0.9", "0000000000000000"), 0o755); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := chronik(t, "", "log", "dump", topics); code != 0 || errs != "" {
		t.Errorf("got exit code %d and %q, want 0 and no message", code, errs)
	}
}
