//go:build unix

package inspect_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/ui/cli"
)

// The log commands must see the directories of a copy as the server sees them.
func TestLogCommandsSeeACopyAsTheServerDoes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "2")
	must(t, "first\n", "produce", "t", "-p", "1")
	closeLeft(t, n)
	topic := filepath.Join(dir, "topics", "t")
	parts, _ := filepath.Glob(filepath.Join(topic, "*"))
	if len(parts) != 2 {
		t.Fatalf("partitions: %v", parts)
	}
	empty, full := parts[0], parts[1]
	expect := func(t *testing.T, wantCode int, want string, args ...string) {
		t.Helper()
		code, out, errs := chronik(t, "", append([]string{"log"}, args...)...)
		if code != wantCode || !strings.Contains(out+errs, want) {
			t.Errorf("%v: code %d, want %d and %q\n%s%s", args, code, wantCode, want, out, errs)
		}
	}
	// link puts a symbolic link in the place of a directory, and returns the link's target.
	link := func(t *testing.T, name string) string {
		aside := filepath.Join(t.TempDir(), "aside")
		noErrors(t, os.Rename(name, aside), os.Symlink(aside, name))
		t.Cleanup(func() { noErrors(t, os.Remove(name), os.Rename(aside, name)) })
		return aside
	}

	t.Run("a directory that is named like a leftover keeps the partition from opening", func(t *testing.T) {
		stray := filepath.Join(full, "0000000000000000", "00000000000000000000.1.log")
		noErrors(t, os.MkdirAll(filepath.Join(stray, "x"), 0o750))
		defer os.RemoveAll(stray)
		expect(t, 1, "00000000000000000000.1.log does not belong", "verify", dir)
	})
	t.Run("an empty partition does not end the dump", func(t *testing.T) {
		expect(t, 0, `"first"`, "dump", topic)
	})
	t.Run("links are followed", func(t *testing.T) {
		link(t, filepath.Join(full, "0000000000000000"))
		link(t, full)
		link(t, topic)
		expect(t, 0, "t-1: 1 segments", "verify", dir)
		expect(t, 0, `"first"`, "dump", topic)
	})
	t.Run("a topic's name looks like that of other files", func(t *testing.T) {
		for _, name := range []string{"0123456789abcdef", "app.log", "app.wal"} {
			topics := t.TempDir()
			noErrors(t, os.Symlink(topic, filepath.Join(topics, name)))
			expect(t, 0, `"first"`, "dump", filepath.Join(topics, name))
			expect(t, 0, `"first"`, "dump", topics)
		}
	})
	t.Run("a link without its target", func(t *testing.T) {
		target := link(t, empty)
		noErrors(t, os.Rename(target, target+"2"))
		defer os.Rename(target+"2", target)
		expect(t, 1, empty, "verify", dir)
		expect(t, 1, empty, "dump", topic)
	})
	t.Run("a partition that can't be listed", func(t *testing.T) {
		if os.Geteuid() == 0 {
			t.Skip("root reads every directory")
		}
		noErrors(t, os.Chmod(empty, 0))
		defer os.Chmod(empty, 0o750)
		expect(t, 1, "permission denied", "verify", dir)
	})
	t.Run("the dump names lost records", func(t *testing.T) {
		file := filepath.Join(full, "0000000000000000", "00000000000000000000.log")
		aside := filepath.Join(t.TempDir(), "aside")
		noErrors(t, os.Rename(file, aside))
		defer os.Rename(aside, file)
		expect(t, 0, "DAMAGED", "dump", full)
		noErrors(t, os.WriteFile(file, nil, 0o600))
		expect(t, 0, "DAMAGED", "dump", full)
	})
	t.Run("the dump names a lost end behind other damage", func(t *testing.T) {
		n := openLeft(t, dir)
		for range 2 {
			must(t, "later\n", "produce", "t", "-p", "1")
		}
		closeLeft(t, n)
		file := filepath.Join(full, "0000000000000000", "00000000000000000000.log")
		whole, err := os.ReadFile(file)
		noErrors(t, err)
		defer os.WriteFile(file, whole, 0o600)
		cut := bytes.Replace(whole[:len(whole)/3*2], []byte("first"), []byte("First"), 1)
		noErrors(t, os.WriteFile(file, cut, 0o600))
		if out := must(t, "", "log", "dump", full); strings.Count(out, "DAMAGED") != 2 {
			t.Errorf("want two damaged places:\n%s", out)
		}
	})
	t.Run("a lost report", func(t *testing.T) {
		if cli.Main([]string{"log", "verify", dir}, fullDisk{}, io.Discard) != 1 {
			t.Error("the code is not 1")
		}
	})
}

// A first start can end before the log has a file. Such a node has not voted, and starts again.
func TestLogVerifyPassesAnInterruptedFirstStart(t *testing.T) {
	dir := t.TempDir()
	_, err := bootstrap.Open(bootstrap.OpenOptions{FS: vfs.OS{}, Dir: dir, Node: 1, Rand: rand.Reader})
	if err := errors.Join(err, os.Mkdir(filepath.Join(dir, "wal"), 0o755)); err != nil {
		t.Fatal(err)
	}
	must(t, "", "log", "verify", dir)
	closeLeft(t, openLeft(t, dir))
}

// No node starts with a directory that was refused as an old copy. Damaged marks stop no start.
func TestLogVerifyRejectsARefusedCopy(t *testing.T) {
	dir := t.TempDir()
	closeLeft(t, openLeft(t, dir))
	id, err := bootstrap.ReadIdentity(vfs.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	open := func() *bootstrap.Marks {
		return bootstrap.OpenMarks(vfs.OS{}, dir, id.Dir, rand.Reader, slog.New(slog.DiscardHandler))
	}
	old, later := open(), open()
	if err := old.Check(2, later.Latest()); !errors.Is(err, bootstrap.ErrOldCopy) {
		t.Fatalf("got %v, want %v", err, bootstrap.ErrOldCopy)
	}
	old.Save()
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "old copy") {
		t.Errorf("code %d\n%s", code, out)
	}
	flip(t, filepath.Join(dir, "marks.json"), 20)
	must(t, "", "log", "verify", dir)
}
