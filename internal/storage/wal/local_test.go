package wal

import (
	"errors"
	"testing"
)

// The local part of a checkpoint changes without a new entry, and survives restarts and being
// carried forward.
func TestTheLatestLocalPartIsKept(t *testing.T) {
	o := testOptions(t)
	l, done := mustOpen(t, o), 0
	defer func() { _ = l.Close() }()
	reopen := func(want string) {
		t.Helper()
		drain(l)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, o)
		if cp := l.Group(1).Checkpoint(); string(cp.Local) != want || string(cp.State) != "s" {
			t.Fatalf("got %q and %q, want the local part %q", cp.State, cp.Local, want)
		}
	}
	at := func(index uint64, local string) Checkpoint {
		cp := firstState()
		cp.Index, cp.Local = index, []byte(local)
		return cp
	}
	for id := range uint64(2) {
		if _, err := l.Create(id+1, at(1, "created"), nil); err != nil {
			t.Fatal(err)
		}
	}
	reopen("created")
	l.Checkpoint(1, at(1, "compacted"), ok(t, &done))
	reopen("compacted")

	var overtaken error
	l.Append(Write{Group: 1, Install: new(at(9, "installed")), Sync: true})
	l.Checkpoint(1, at(1, "late"), func(err error) { overtaken = err })
	reopen("installed")
	if !errors.Is(overtaken, ErrOutOfOrder) {
		t.Fatalf("a checkpoint below a snapshot got %v, so its caller would delete files", overtaken)
	}

	for i := uint64(2); i < 40; i++ {
		l.Append(Write{Group: 2, Entries: entries(i, i, 1, 64<<10)})
		l.Checkpoint(2, at(i, ""), ok(t, &done))
		drain(l)
	}
	if l.Stats().Carried == 0 {
		t.Fatal("the idle group was not carried forward")
	}
	reopen("installed")
}
