package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// After a power cut at any operation of WriteFileAtomic the file has the old content or the new
// one. Once the call has returned, it has the new one.
func TestWriteFileAtomicSurvivesAPowerCutAtEveryStep(t *testing.T) {
	m := NewMem(1)
	old, fresh := bytes.Repeat([]byte("old"), 3000), bytes.Repeat([]byte("NEW!"), 5000)
	check(t, WriteFileAtomic(m, "f", old))
	var clones []*Mem
	m.SetHook(func(Op, string, time.Duration) {
		for seed := range uint64(40) {
			clones = append(clones, m.CrashClone(seed))
		}
	})
	check(t, WriteFileAtomic(m, "f", fresh))
	m.SetHook(nil)
	seen := map[bool]int{}
	for _, c := range clones {
		got := content(t, c, "f")
		if !bytes.Equal(got, old) && !bytes.Equal(got, fresh) {
			t.Fatalf("neither the old file nor the new one: %d bytes", len(got))
		}
		seen[bytes.Equal(got, fresh)]++
		check(t, WriteFileAtomic(c, "f", fresh)) // what the crash has left does not get in the way
	}
	if seen[false] == 0 || seen[true] == 0 {
		t.Errorf("outcomes %v: both must occur", seen)
	}
	for seed := range uint64(100) {
		if got := content(t, m.CrashClone(seed), "f"); !bytes.Equal(got, fresh) {
			t.Fatal("not durable on return")
		}
	}
}

func TestWriteFileAtomicLeavesTheOldFileOnAnError(t *testing.T) {
	for skip := range 4 {
		m := NewMem(1)
		check(t, WriteFileAtomic(m, "f", []byte("old")))
		in := m.Inject(Fault{Ops: OpCreate | OpWrite | OpSync | OpRename, Skip: skip})
		if err := WriteFileAtomic(m, "f", []byte("new")); err == nil || in.Fired() != 1 {
			t.Fatalf("skip %d: err = %v, fired %d", skip, err, in.Fired())
		}
		if got := tree(t, m, "/"); got != "/f 6f6c64\n" {
			t.Errorf("skip %d: left %s", skip, got)
		}
	}
}

func TestReadFileRefusesWhatIsTooLong(t *testing.T) {
	m := NewMem(1)
	check(t, WriteFileAtomic(m, "f", []byte("12345")))
	if b, err := ReadFile(m, "f", 5); string(b) != "12345" || err != nil {
		t.Errorf("ReadFile = %q, %v", b, err)
	}
	if _, err := ReadFile(m, "f", 4); err == nil || !strings.Contains(err.Error(), "5 bytes") {
		t.Errorf("ReadFile beyond its limit: %v", err)
	}
	if _, err := ReadFile(m, "none", 5); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadFile of nothing: %v", err)
	}
	m.Inject(Fault{Ops: OpRead})
	if _, err := ReadFile(m, "f", 5); err == nil {
		t.Error("a failed read went unnoticed")
	}
}

func TestMkdirAllSyncMakesTheWholePathDurable(t *testing.T) {
	m := NewMem(1)
	check(t, m.MkdirAll("base"))
	check(t, m.SyncDir("/"))
	check(t, MkdirAllSync(m, "base/a/b/c"))
	if fi, err := m.CrashCloneWith(LoseUnsynced()).Stat("base/a/b/c"); err != nil || !fi.IsDir {
		t.Errorf("after a power cut: %+v, %v", fi, err)
	}
	// An earlier call has created the directory, and a crash came before it was synced.
	check(t, m.MkdirAll("base/half"))
	check(t, MkdirAllSync(m, "base/half"))
	if _, err := m.CrashCloneWith(LoseUnsynced()).Stat("base/half"); err != nil {
		t.Errorf("a directory that existed unsynced: %v", err)
	}
	must(m.Create("file")).Close()
	if err := MkdirAllSync(m, "file/x"); err == nil {
		t.Error("made a directory below a file")
	}
	check(t, MkdirAllSync(OS{}, filepath.Join(t.TempDir(), "x/y")))
}

// A first start makes a data directory and its parents, and ends at any operation. The next start
// finds some of the directories. A power cut after that start must remove none of them.
func TestMkdirAllSyncCompletesAnInterruptedCall(t *testing.T) {
	for ops, failed := 0, true; failed; ops++ {
		m := NewMem(1)
		fault := m.Inject(Fault{Ops: OpChanges, Skip: ops, Count: -1})
		_ = MkdirAllSync(m, "/a/b/data") // it may fail
		failed = fault.Fired() > 0
		fault.Remove()
		m.Kill()
		check(t, MkdirAllSync(m, "/a/b/data"))
		if _, err := m.CrashCloneWith(LoseUnsynced()).Stat("/a/b/data"); err != nil {
			t.Errorf("interrupted after %d operations: %v", ops, err)
		}
	}
}

// The process may be unable to sync a directory in which it has made nothing.
func TestMkdirAllSyncBelowADirectoryThatCannotBeSynced(t *testing.T) {
	for _, refusal := range []error{syscall.EACCES, syscall.EINVAL, syscall.EROFS} {
		m := NewMem(1)
		check(t, MkdirAllSync(m, "/mnt/volume"))
		m.Inject(Fault{Ops: OpSyncDir, Match: "/mnt", Count: -1, Err: refusal})
		check(t, MkdirAllSync(m, "/mnt/volume/data"))
		if err := MkdirAllSync(m, "/mnt/other"); !errors.Is(err, refusal) {
			t.Errorf("a new directory whose name is not durable: %v", err)
		}
	}
}
