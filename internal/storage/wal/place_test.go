package wal

import (
	"bytes"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// allKept is a Placer that keeps everything, in files of at most so many bytes.
type allKept int64

func (allKept) Times([]byte) extent.Times { return extent.Times{} }

func (most allKept) Place(data []byte, _ extent.Times, size int64) Placement {
	if size+int64(len(data)) > int64(most) {
		return AnotherFile
	}
	return ThisFile
}

func busyLog(t *testing.T, disk vfs.FS, most allKept) (*Log, *Group) {
	t.Helper()
	l := mustOpen(t, simOptions(disk))
	g := l.Group(1)
	if g == nil {
		var err error
		if g, err = l.Create(1, firstState(), nil); err != nil {
			t.Fatal(err)
		}
	}
	g.SetPlacer(most)
	return l, g
}

// placedAt is Placed, and says whether the entry is in an extent.
func placedAt(g *Group, index uint64) (extent.Location, bool) {
	at := g.Placed(index)
	return at, at.File != nil
}

func placing(g *Group) bool { return g.extent != nil }

func extents(t *testing.T, disk vfs.FS) (names []string) {
	t.Helper()
	all, err := disk.List("/data/wal")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range all {
		if strings.HasSuffix(n, ".lane") {
			names = append(names, n)
		}
	}
	return names
}

// checkPlaces compares extents with the entries, and returns how many extents there are. Entries
// that follow each other must do so in their extent.
func checkPlaces(t *testing.T, disk vfs.FS, g *Group, from, to uint64, size int) int {
	t.Helper()
	var last extent.Location
	n, next := 0, int64(0)
	for i := from; i <= to; i++ {
		at, ok := placedAt(g, i)
		if !ok {
			t.Fatalf("entry %d is not in an extent", i)
		}
		if at.File != last.File {
			last, next = at, 0
			n++
		}
		if at.Off != next {
			t.Fatalf("entry %d is at %d, want %d", i, at.Off, next)
		}
		next += int64(size)
		f, err := disk.Open(at.File.Name())
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, size)
		if _, err := f.ReadAt(got, at.Off); err != nil || !bytes.Equal(got, payload(i, 1, size)) {
			t.Errorf("entry %d has other bytes in its extent (%v)", i, err)
		}
		f.Close()
	}
	return n
}

func TestABusyGroupWritesOnce(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 10_000)
	defer l.Close()
	n := 0
	for i := uint64(2); i < 42; i += 4 {
		l.Append(Write{Group: 1, Entries: entries(i, i+3, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
	}
	if n != 10 || !placing(g) {
		t.Fatalf("%d writes, placing %v", n, placing(g))
	}
	// The first entries were written before the group was busy.
	if n := checkPlaces(t, disk, g, 2, 41, 1000); n != 4 {
		t.Errorf("%d extents", n)
	}
	if s := l.Stats(); s.ExtentBytes != 40_000 || s.BytesWritten > 30*4096 {
		t.Errorf("%d bytes in extents, %d in the log", s.ExtentBytes, s.BytesWritten)
	}
	g.SetApplied(41)
	l.Checkpoint(1, Checkpoint{Index: 20, Term: 1}, nil)
	drain(l)
	checkEntries(t, g, entries(21, 41, 1, 1000))
	// Nothing is written any more, and a checkpoint covers everything.
	l.Checkpoint(1, Checkpoint{Index: 41, Term: 1}, nil)
	drain(l)
	l.opt.Clock.(*clock.Sim).Advance(idleAfter)
	drain(l)
	if left := extents(t, disk); placing(g) || len(left) > 0 {
		t.Errorf("placing %v, extents %v", placing(g), left)
	}
}

func TestARestartTakesOverTheEntriesInExtents(t *testing.T) {
	disk := vfs.NewMem(1)
	l, _ := busyLog(t, disk, 10_000)
	l.Append(Write{Group: 1, Entries: entries(2, 41, 1, 1000), Sync: true})
	drain(l)
	l.Checkpoint(1, Checkpoint{Index: 5, Term: 1}, nil)
	drain(l)
	disk.Crash(2)
	for range 2 {
		if rep, err := Verify(disk, "/data/wal"); err != nil || rep.Corrupt != nil || rep.Groups[0].Damage != nil {
			t.Fatalf("%+v %v", rep, err)
		}
		_, g := busyLog(t, disk, 10_000)
		checkEntries(t, g, entries(6, 41, 1, 1000))
		if left := extents(t, disk); len(left) > 0 || g.Damage() != nil {
			t.Fatalf("extents %v, damage %v", left, g.Damage())
		}
		if _, placed := placedAt(g, 41); placed {
			t.Fatal("an entry is said to be in an extent that is gone")
		}
		disk.Crash(3)
	}
}

// While a disk has much to write, a group that writes less gets an extent too.
func TestALoadedLogHasMoreExtents(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 10_000)
	defer l.Close()
	other, err := l.Create(2, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	other.SetPlacer(allKept(1 << 20))
	write := func(group, from, to uint64) {
		t.Helper()
		n := 0
		l.Append(Write{Group: group, Entries: entries(from, to, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
	}
	write(1, 2, 2)
	if placing(g) {
		t.Fatal("an extent for 1,000 bytes, of 2,048 that it takes")
	}
	write(2, 2, 20)
	write(1, 3, 3)
	if !placing(g) {
		t.Fatal("no extent, although all groups write ten times what it takes")
	}
}

// Each extent is an open file. A busy group beyond the limit writes into the log until one is free.
func TestExtentsAreLimitedInNumber(t *testing.T) {
	disk := vfs.NewMem(1)
	const most = 4
	opt := simOptions(disk)
	opt.Limits.Extents = most
	l := mustOpen(t, opt)
	defer l.Close()
	write := func(group, from, to uint64) {
		t.Helper()
		n := 0
		l.Append(Write{Group: group, Entries: entries(from, to, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
		if n != 1 {
			t.Fatalf("group %d: not acknowledged", group)
		}
	}
	var last *Group
	for id := uint64(2); id <= 3*most; id++ {
		g, err := l.Create(id, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(1 << 20))
		write(id, 2, 5)
		last = g
	}
	if names := extents(t, disk); len(names) != most || placing(last) {
		t.Fatalf("extents: %q", names)
	}
	l.Remove(2, nil)
	drain(l)
	if write(last.id, 6, 9); !placing(last) {
		t.Error("no extent, although one is free")
	}
}

// A checkpoint that was written without a sync covers the extent. After a power cut the log may
// lack that checkpoint.
func TestAnExtentStaysUntilItsCheckpointIsDurable(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 10_000)
	defer l.Close()
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	l.opt.Clock.(*clock.Sim).Advance(idleAfter) // which ends the extent
	drain(l)
	at, _ := placedAt(g, 5)
	g.SetApplied(5)
	l.Checkpoint(1, Checkpoint{Index: 5, Term: 1}, nil)
	drain(l)
	if _, err := disk.Stat(at.File.Name()); err == nil {
		t.Fatal("the extent is still there")
	}
	for seed := range uint64(20) {
		after, err := Open(simOptions(disk.CrashClone(seed)))
		if err != nil {
			t.Fatal(err)
		}
		if d := after.Group(1).Damage(); d != nil {
			t.Errorf("seed %d: %+v", seed, d)
		}
		after.Close()
	}
}

// readOnlyFS refuses to open files for writing, as a mounted snapshot does.
type readOnlyFS struct{ vfs.FS }

func (readOnlyFS) OpenReadWrite(string) (vfs.File, error) { return nil, syscall.EROFS }

func TestVerifyReadsExtentsOnAReadOnlyDisk(t *testing.T) {
	disk := vfs.NewMem(1)
	l, _ := busyLog(t, disk, 10_000)
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	disk.Crash(2)
	rep, err := Verify(readOnlyFS{disk}, "/data/wal")
	if err != nil || rep.Groups[0].Damage != nil || rep.Groups[0].Last != 5 {
		t.Errorf("Verify: %+v %v", rep, err)
	}
}

func TestADamagedExtentIsFound(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 10_000)
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	l.Append(Write{Group: 1, Entries: entries(6, 6, 1, 1000), Sync: true}) // its block states that the first one is durable
	drain(l)
	at, _ := placedAt(g, 4)
	disk.Crash(2)
	if err := disk.FlipBit(at.File.Name(), at.Off+10, 3); err != nil {
		t.Fatal(err)
	}
	named := func(d *Damage) bool { return d != nil && d.File == at.File.Name() && d.Offset == at.Off }
	if rep, err := Verify(disk, "/data/wal"); err != nil || !named(rep.Groups[0].Damage) {
		t.Errorf("Verify: %+v %v", rep, err)
	}
	_, g = busyLog(t, disk, 10_000)
	if d := g.Damage(); !named(d) || !strings.Contains(d.Reason, "entry 4") {
		t.Errorf("%+v", d)
	}
}

// An extent and the block that refers to it are synced at the same time. If the power fails
// meanwhile, the disk may have the block only. The write was not acknowledged, and what was there
// before stays.
func TestAPowerCutMayLeaveABlockWithoutItsExtent(t *testing.T) {
	disk := vfs.NewMem(1)
	l, _ := busyLog(t, disk, 100_000)
	defer l.Close()
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	var after []*vfs.Mem
	disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpSync {
			for seed := range uint64(50) {
				after = append(after, disk.CrashClone(seed))
			}
		}
	})
	l.Append(Write{Group: 1, Entries: entries(6, 9, 1, 1000), Sync: true})
	drain(l)
	disk.SetHook(nil)
	whole, without := 0, 0
	for i, cut := range after {
		l, g := busyLog(t, cut, 100_000)
		if d := g.Damage(); d != nil {
			t.Fatalf("power cut %d: %+v", i, d)
		}
		checkEntries(t, g, entries(2, 5, 1, 1000))
		switch g.LastIndex() {
		case 5:
			without++
		case 9:
			whole++
			checkEntries(t, g, entries(6, 9, 1, 1000))
		default:
			t.Errorf("power cut %d: the last entry is %d", i, g.LastIndex())
		}
		l.Close()
	}
	if whole == 0 || without == 0 {
		t.Errorf("the write survived %d power cuts of %d", whole, whole+without)
	}
}

// A snapshot replaces entries that were written together with it. The state machine cuts their
// file, and the power fails.
func TestAReplacedExtentMayBeCut(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 100_000)
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	at, placed := placedAt(g, 5)
	if !placed {
		t.Fatal("no extent")
	}
	if err := disk.Link(at.File.Name(), "/data/segment"); err != nil {
		t.Fatal(err)
	}
	l.Append(Write{Group: 1, Entries: entries(6, 9, 1, 1000), Sync: true})
	l.Append(Write{Group: 1, Install: &Checkpoint{Index: 20, Term: 1}, Sync: true, Done: func(err error) {
		f, oerr := disk.OpenReadWrite("/data/segment")
		if err != nil || oerr != nil {
			t.Fatal(err, oerr)
		}
		defer f.Close()
		if err := errors.Join(f.Truncate(1000), f.Sync()); err != nil {
			t.Fatal(err)
		}
	}})
	l.Step()
	disk.CrashWith(vfs.LoseUnsynced())
	l, g = busyLog(t, disk, 100_000)
	defer l.Close()
	if cp := g.Checkpoint(); cp.Index != 20 || g.Damage() != nil {
		t.Errorf("checkpoint %d, damage %+v", cp.Index, g.Damage())
	}
}

// The disk is full. Entries go into the log, whose files are made ahead.
func TestWithoutSpaceForAnExtentEntriesGoIntoTheLog(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite} {
		disk := vfs.NewMem(1)
		l, g := busyLog(t, disk, 10_000)
		n := 0
		l.Append(Write{Group: 1, Entries: entries(2, 4, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
		full := disk.Inject(vfs.Fault{Ops: op, Match: "*" + ".lane", Count: -1, Err: syscall.ENOSPC})
		l.Append(Write{Group: 1, Entries: entries(5, 20, 1, 1000), Sync: true, Done: ok(t, &n)})
		l.Append(Write{Group: 1, Entries: entries(21, 22, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
		full.Remove()
		if _, placed := placedAt(g, 22); placed || n != 3 {
			t.Errorf("%v: placed %v, %d writes", op, placed, n)
		}
		l.opt.Clock.(*clock.Sim).Advance(2 * time.Second)
		l.Append(Write{Group: 1, Entries: entries(23, 30, 1, 1000), Sync: true, Done: ok(t, &n)})
		drain(l)
		if at, placed := placedAt(g, 23); !placed || at.Off != 0 {
			t.Errorf("%v: there is space again, and entry 23 is at %+v", op, at)
		}
		disk.Crash(4)
		l, g = busyLog(t, disk, 10_000)
		checkEntries(t, g, entries(2, 30, 1, 1000))
		l.Close()
	}
}

// A failed sync of an extent is like one of the log.
func TestAFailedExtentStopsTheLog(t *testing.T) {
	disk := vfs.NewMem(1)
	l, _ := busyLog(t, disk, 10_000)
	disk.Inject(vfs.Fault{Ops: vfs.OpSync, Match: "*" + ".lane", Err: syscall.EIO})
	var got error
	l.Append(Write{Group: 1, Entries: entries(2, 4, 1, 1000), Sync: true, Done: func(err error) { got = err }})
	drain(l)
	if !errors.Is(got, syscall.EIO) || !errors.Is(l.Stats().Err, syscall.EIO) {
		t.Errorf("%v, %v", got, l.Stats().Err)
	}
	l.Close()
}

// A checkpoint covers entries in extents, but the sync of the checkpoint fails. A restart needs the
// extents, so they must stay, even if the background has looked for a failure just before the sync,
// or if the group's last extent ends in the same step and a second sync would succeed.
func TestAFailedCheckpointReleasesNoExtent(t *testing.T) {
	for seed := range uint64(8) { // it decides what reaches the disk in spite of the failure
		disk, idle := vfs.NewMem(seed), seed%2 == 1
		o := simOptions(disk)
		o.Limits.ExtentHistory = 1
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(10_000))
		n := 0
		for i := uint64(2); i < 42; i += 4 {
			l.Append(Write{Group: 1, Entries: entries(i, i+3, 1, 1000), Sync: true, Done: ok(t, &n)})
			drain(l)
		}
		before := extents(t, disk)
		if idle {
			o.Clock.(*clock.Sim).Advance(idleAfter)
		}
		disk.Inject(vfs.Fault{Ops: vfs.OpSync, Err: syscall.EIO})
		g.SetApplied(41)
		l.Checkpoint(1, Checkpoint{Index: 41, Term: 1}, nil)
		drain(l)
		if n != 10 || !errors.Is(l.Stats().Err, syscall.EIO) {
			t.Fatalf("idle %v: %d writes done, %v", idle, n, l.Stats().Err)
		}
		for {
			if done, err := l.extents.Tidy(); !done || err != nil {
				break
			}
		}
		if after := extents(t, disk); !slices.Equal(after, before) {
			t.Errorf("idle %v: extents %v, and %v before the failed sync", idle, after, before)
		}
		l.Close()
		disk.CrashWith(vfs.KeepUnsynced())
		if d := mustOpen(t, simOptions(disk)).Group(1).Damage(); d != nil {
			t.Errorf("idle %v: after a restart: %+v", idle, d)
		}
	}
}

// An entry was corrupted in memory after its checksum was known, and a power cut follows. That must
// harm no other group. If the entry is in an extent, this holds once the next block has been
// written, which says that the extent was.
func TestDamageInMemoryHarmsNoOtherGroup(t *testing.T) {
	for _, busy := range []bool{true, false} {
		disk := vfs.NewMem(1)
		intact := entries(2, 4, 1, 10_000)
		damaged := bytes.Clone(intact[1].Data)
		damaged[5000] ^= 1
		o := simOptions(disk)
		o.Checksum = func(b []byte) uint32 {
			if bytes.Equal(b, damaged) {
				b = intact[1].Data
			}
			return crc32.Checksum(b, castagnoli)
		}
		l := mustOpen(t, o)
		for id := range uint64(2) {
			g, err := l.Create(id+1, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if busy && id == 0 {
				g.SetPlacer(allKept(1 << 20))
			}
		}
		drain(l)
		written := entries(2, 4, 1, 10_000)
		written[1].Data = damaged
		l.Append(Write{Group: 1, Entries: written[:1], Sync: true}) // A busy group begins its extent here.
		drain(l)
		l.Append(Write{Group: 1, Entries: written[1:], Sync: true})
		l.Append(Write{Group: 2, Entries: entries(2, 4, 1, 1000), Sync: true})
		drain(l)
		if busy {
			l.Append(Write{Group: 2, Entries: entries(5, 5, 1, 1000), Sync: true})
			drain(l)
		}
		if _, ok := placedAt(l.Group(1), 3); ok != busy {
			t.Fatalf("extent %v, want %v", ok, busy)
		}
		disk.Crash(2)
		l = mustOpen(t, simOptions(disk))
		if g := l.Group(2); g.LastIndex() < 4 || g.Damage() != nil {
			t.Errorf("extent %v: the other group ends at %d, damage %+v", busy, g.LastIndex(), g.Damage())
		}
		if d := l.Group(1).Damage(); busy != (d != nil) {
			t.Errorf("extent %v: the group's damage: %+v", busy, d)
		}
	}
}

// A new leader replaces entries that are written in the same group commit, in another block. They
// are cut off before anybody is told of the commit, but only after a block states that the commit
// was durable: a power cut may keep the extent's new length and lose the anchor.
func TestReplacedEntriesAreCutOff(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.Limits.DirBytes = 1
	l := mustOpen(t, o)
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(100_000))
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
	drain(l)
	told := false
	size := func(disk *vfs.Mem) int64 {
		at, _ := placedAt(g, 5)
		info, err := disk.Stat(at.File.Name())
		if err != nil {
			t.Fatal(err)
		}
		return info.Size
	}
	l.Append(Write{Group: 1, Entries: entries(6, 9, 1, 1000), Sync: true})
	l.Append(Write{Group: 1, HardState: newHardState(2, 0, 0), Entries: entries(6, 6, 2, 100), Sync: true, Done: func(err error) {
		if told = true; err != nil || size(disk) != 4000 {
			t.Errorf("%v; the extent has %d bytes, want 4,000", err, size(disk))
		}
	}})
	l.Step()
	if !told {
		t.Fatal("not acknowledged")
	}
	for kept := range uint64(1) << disk.Undecided() {
		l, g := busyLog(t, disk.CrashCloneWith(vfs.Choose(kept)), 100_000)
		if term, _ := g.Term(6); g.LastIndex() != 6 || term != 2 || g.HardState().GetTerm() != 2 || g.Damage() != nil {
			t.Errorf("after power cut %b the log ends at %d, hard state %+v, damage %+v", kept, g.LastIndex(), g.HardState(), g.Damage())
		}
		l.Close()
	}
}

// A segment may take an extent over as soon as it has all of its entries. That can be in the middle
// of a group commit which has yet to cut the extent to the size that it has already.
func TestASegmentMayTakeOverAnExtentBeforeItsLastCut(t *testing.T) {
	for _, full := range []bool{false, true} {
		disk := vfs.NewMem(1)
		l, g := busyLog(t, disk, 1<<20)
		other, err := l.Create(2, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		other.SetPlacer(allKept(1 << 20))
		n := 0
		write := func(group, from, to, term uint64, size int) {
			l.Append(Write{Group: group, Entries: entries(from, to, term, size), Sync: true, Done: ok(t, &n)})
		}
		write(1, 2, 41, 1, 1000)
		write(2, 2, 41, 1, 1000)
		drain(l)
		x, y := g.Placed(41).File, other.Placed(41).File
		size, taken := x.Size(), false
		disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op == vfs.OpTruncate && name == y.Name() {
				taken = x.TakeOver(size)
			}
		})
		write(1, 42, 42, 1, 0)
		write(1, 43, 43, 1, 1000)
		write(1, 43, 43, 2, 0)
		write(2, 42, 42, 1, 1000)
		write(2, 41, 41, 2, 0)
		if full { // the replaced entry never reaches the extent
			disk.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.lane", Count: 2, Err: syscall.ENOSPC})
		} else { // a second leader replaces an entry without data
			write(1, 42, 42, 3, 0)
		}
		drain(l)
		if err := l.Close(); err != nil || !taken {
			t.Errorf("full %v: taken %v, %v", full, taken, err)
		}
	}
}

// With a small segment.bytes or segment.ms, no single extent reaches ExtentHistory. The log's names
// must not keep the files of deleted segments on the disk.
func TestSmallExtentsAreReleasedWhileTheGroupIsBusy(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.Limits.ExtentHistory = 15_000
	l := mustOpen(t, o)
	defer l.Close()
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(10_000))
	for i := uint64(2); i < 62; i += 10 {
		l.Append(Write{Group: 1, Entries: entries(i, i+9, 1, 1000), Sync: true})
		drain(l)
	}
	g.SetApplied(61)
	l.Checkpoint(1, Checkpoint{Index: 61, Term: 1}, nil)
	drain(l)
	if !placing(g) || len(g.extents) != 2 {
		t.Fatalf("placing %v, %d extents, want the last 2", placing(g), len(g.extents))
	}
	checkPlaces(t, disk, g, 42, 61, 1000)
}
