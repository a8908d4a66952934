package wal

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A restart copies the entries of a busy group from its extent into the log, where they may fill
// more than one file. Once a checkpoint covers the entries in the first file, the log frees that
// file. The next restart must still find the acknowledged entries in the second file.
func TestEntriesThatWereCopiedIntoTwoFilesOutliveTheFirst(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.FileBytes, o.MaxBytes = 12<<20, 48<<20
	l := mustOpen(t, o)
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(1 << 30))
	want := entries(2, 21, 1, 1<<20) // 20 MiB, all in an extent
	for i := range want {
		n := 0
		l.Append(Write{Group: 1, Entries: want[i : i+1], Sync: true, Done: ok(t, &n)})
		if drain(l); n != 1 {
			t.Fatal("not acknowledged")
		}
	}
	disk.Kill()

	l = mustOpen(t, o)
	l.Checkpoint(1, Checkpoint{Index: 15, Term: 1, ConfState: firstState().ConfState, State: []byte("fifteen")}, nil)
	if _, err := l.Create(2, firstState(), nil); err != nil {
		t.Fatal(err)
	}
	for i := uint64(2); i < 40; i++ { // another group writes, until the log is full and frees its oldest file
		l.Append(Write{Group: 2, Entries: entries(i, i, 1, 1<<20), Sync: true})
		l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
		drain(l)
		disk.Kill()
		l = mustOpen(t, o)
		g := l.Group(1)
		if d := g.Damage(); d != nil {
			t.Fatalf("after %d MiB of another group, a restart finds the group damaged: %s", i-1, d.Reason)
		}
		if last := g.LastIndex(); last != 21 {
			t.Fatalf("after %d MiB of another group, a restart finds entries up to %d, and 21 were acknowledged", i-1, last)
		}
		checkEntries(t, g, want[14:])
	}
	l.Close()
}

// A busy group's acknowledged entries are in an extent when the process is killed, and the disk has
// less free space than a copy of them takes. The log can't open then. But it must not use up the
// remaining space: otherwise an operator would have to free more with each attempt.
func TestAStartWithoutSpaceForTheEntriesInLanesLeavesTheSpaceThatThereIs(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.FileBytes, o.MaxBytes = 1<<20, 4<<20
	l := mustOpen(t, o)
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(1 << 30))
	want := entries(2, 21, 1, 1<<20) // 20 MiB
	for i := range want {
		n := 0
		l.Append(Write{Group: 1, Entries: want[i : i+1], Sync: true, Done: ok(t, &n)})
		if drain(l); n != 1 {
			t.Fatal("not acknowledged")
		}
	}
	disk.Kill()
	disk.SetCapacity(disk.Used() + 10<<20)
	free := func() int64 {
		n, err := disk.FreeSpace("/data")
		if err != nil {
			t.Fatal(err)
		}
		return int64(n) >> 20
	}
	for range 5 { // a service manager tries again and again
		before := free()
		if l, err := Open(o); err == nil {
			l.Close()
			return // it has found a way with less space
		}
		disk.Kill()
		t.Logf("%d MiB were free before a start, %d after", before, free())
	}
	disk.SetCapacity(disk.Used() + free()<<20 + 16<<20) // an operator makes room: 26 MiB should be free now
	if l, err = Open(o); err != nil {
		t.Fatalf("with %d MiB more: %v", 16, err)
	}
	checkEntries(t, l.Group(1), want)
	l.Close()
}
