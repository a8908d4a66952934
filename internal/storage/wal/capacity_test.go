package wal

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The disk has a little more free space than the live entries in extents take. A start either
// succeeds, or leaves the space that there is.
func TestAStartWithHardlyEnoughSpaceSucceedsOrUsesNone(t *testing.T) {
	for more := int64(0); more < 4; more++ {
		disk := vfs.NewMem(1)
		o := simOptions(disk)
		o.FileBytes, o.MaxBytes = 1<<20, 4<<20
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(1 << 30))
		for i := uint64(2); i < 22; i++ {
			l.Append(Write{Group: 1, Entries: entries(i, i, 1, 1<<20), Sync: true})
			drain(l)
		}
		disk.Kill()
		free := func() int64 {
			n, err := disk.FreeSpace("/data")
			if err != nil {
				t.Fatal(err)
			}
			return int64(n) >> 10
		}
		disk.SetCapacity(disk.Used() + 20<<20 + more<<18 + 8<<10)
		before := free()
		l, err = Open(o)
		if err == nil {
			l.Close()
			continue
		}
		disk.Kill()
		if after := free(); after < before-1<<10 {
			t.Errorf("%d KiB were free, a start fails, and %d KiB are left: %v", before, after, err)
		}
	}
}

// After short runs, old log files are short, too. They hold less space than a whole file, and a
// start must not count on more.
func TestAStartCountsOnNoMoreThanOldFilesHold(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.FileBytes, o.MaxBytes = 8<<20, 32<<20
	l := mustOpen(t, o)
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(1 << 30))
	for i := uint64(2); i < 8; i++ {
		l.Append(Write{Group: 1, Entries: entries(i, i, 1, 1<<20), Sync: true})
		drain(l)
	}
	disk.Kill()
	if err := vfs.WriteFileAtomic(disk, o.Dir+"/0000000099"+spareSuffix, make([]byte, 8192)); err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(disk.Used() + 3<<20)
	before := disk.Used()
	if _, err := Open(o); err == nil {
		t.Fatal("6 MiB were copied into 3")
	}
	if used := disk.Used() - before; used > 64<<10 {
		t.Errorf("a failed start has used up %d KiB", used>>10)
	}
}

// Old files wait to be written over when the node is killed, and then the disk fills. No process
// needs these files, so they must not keep the node from starting.
func TestAStartUsesTheSpaceOfExtentsThatAreNotNeeded(t *testing.T) {
	for _, stillNamed := range []bool{false, true} {
		disk := vfs.NewMem(1)
		o := simOptions(disk)
		o.FileBytes, o.MaxBytes = 1<<20, 32<<20
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(1 << 30))
		l.Append(Write{Group: 1, Entries: entries(2, 7, 1, 1<<20), Sync: true})
		drain(l)
		if err := vfs.WriteFileAtomic(disk, "/data/old.log", make([]byte, 10<<20)); err != nil {
			t.Fatal(err)
		}
		if !l.Reuse("/data/old.log", time.Time{}) {
			t.Fatal("the old file is not taken")
		}
		if stillNamed { // like the extent of a segment: its removal frees nothing
			if err := disk.Link(o.Dir+"/"+slices.Max(extents(t, disk)), "/data/segment.log"); err != nil {
				t.Fatal(err)
			}
		}
		disk.Kill()
		before := disk.Used()
		disk.SetCapacity(before + 3<<20)
		l, err = Open(o)
		if stillNamed {
			if used := disk.Used() - before; err == nil || used > 64<<10 {
				t.Errorf("a start without space has used up %d KiB: %v", used>>10, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		checkEntries(t, l.Group(1), entries(2, 7, 1, 1<<20))
		l.Close()
	}
}

// The next log file is prepared when the node is killed, and then the disk fills. That file is
// empty, and has all the space that the start needs.
func TestAStartUsesTheSpaceOfThePreparedFile(t *testing.T) {
	for _, busy := range []bool{false, true} {
		disk := vfs.NewMem(1)
		o := simOptions(disk)
		o.FileBytes, o.MaxBytes = 8<<20, 32<<20
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		l.Append(Write{Group: 1, Entries: entries(2, 6, 1, 1<<20), Sync: true})
		drain(l)
		l.Checkpoint(1, Checkpoint{Index: 6, Term: 1}, nil)
		if busy {
			g.SetPlacer(allKept(1 << 30))
		}
		l.Append(Write{Group: 1, Entries: entries(7, 8, 1, 1<<20), Sync: true})
		drain(l)
		for l.StepBackground() {
		}
		if !l.Stats().Reserve {
			t.Fatal("no file is prepared")
		}
		disk.Kill()
		disk.SetCapacity(disk.Used())
		if l, err = Open(o); err != nil {
			t.Errorf("busy %v: %v", busy, err)
			continue
		}
		checkEntries(t, l.Group(1), entries(7, 8, 1, 1<<20))
		l.Close()
	}
}

// The disk is full to the last byte, and an old file waits to be written over.
func TestAStartOnAFullDiskUsesTheSpaceOfAnOldFile(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.FileBytes, o.MaxBytes = 1<<20, 32<<20
	l := mustOpen(t, o)
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(1 << 30))
	l.Append(Write{Group: 1, Entries: entries(2, 3, 1, 1<<20), Sync: true})
	drain(l)
	oldFile(t, disk, "/data/old.log", 10<<20)
	if !l.Reuse("/data/old.log", time.Time{}) {
		t.Fatal("the old file is not taken")
	}
	disk.Kill()
	disk.SetCapacity(disk.Used())
	l = mustOpen(t, o)
	defer l.Close()
	checkEntries(t, l.Group(1), entries(2, 3, 1, 1<<20))
}

// A start removes leftovers before its new file is durable, and is stopped at each of its writes.
// The extent that shows the last block to be unfinished must outlive that.
func TestAStartOnAFullDiskKeepsTheExtentOfAnUnfinishedWrite(t *testing.T) {
	for skip := 0; ; skip++ {
		disk := vfs.NewMem(1)
		o := simOptions(disk)
		o.FileBytes, o.MaxBytes = 128<<10, 1<<20
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		drain(l)
		g.SetPlacer(allKept(1 << 30))
		l.Append(Write{Group: 1, Entries: entries(2, 2, 1, 8<<10)})
		drain(l)
		oldFile(t, disk, "/data/old.log", 3<<20)
		if !l.Reuse("/data/old.log", time.Time{}) {
			t.Fatal("the old file is not taken")
		}
		torn := g.extent.Name()
		disk.Kill()
		if err := disk.FlipBit(torn, 100, 0); err != nil {
			t.Fatal(err)
		}
		disk.SetCapacity(disk.Used())
		fault := disk.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip, Count: -1})
		_, _ = Open(o) // it fails, or the kill ends it
		fired := fault.Fired()
		fault.Remove()
		disk.Kill()
		l = mustOpen(t, o)
		if g := l.Group(1); g.Damage() != nil || g.LastIndex() != 1 {
			t.Fatalf("after %d changes: last entry %d, %+v", skip, g.LastIndex(), g.Damage())
		}
		l.Close()
		if fired == 0 {
			return
		}
	}
}

// A spare file can't be opened, for example because the process has no descriptor left. The file
// must not stay on the disk without the log knowing of it.
func TestASpareFileThatCannotBeOpenedIsGivenBack(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 0)
	for range 3 {
		fault := disk.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: "*" + spareSuffix, Err: syscall.EMFILE})
		for n := 0; fault.Fired() == 0; n++ {
			if n == 1000 {
				t.Fatal("no spare file was opened")
			}
			i := g.LastIndex() + 1
			l.Append(Write{Group: 1, Entries: entries(i, i, 1, 8000), Sync: true})
			drain(l)
			l.Checkpoint(1, Checkpoint{Index: i, Term: 1}, nil)
			drain(l)
		}
	}
	names, err := disk.List("/data/wal")
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, spareSuffix) })
	if err != nil || len(names) != len(l.files.spares) {
		t.Errorf("the disk has %v, and the log knows %v: %v", names, l.files.spares, err)
	}
}
