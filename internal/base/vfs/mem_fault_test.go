package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"time"
)

// As on Linux, a failed sync is reported once, and the pages count as clean. Readers see data that
// never gets to the disk.
func TestFailedSyncLosesDataForGood(t *testing.T) {
	m := NewMem(1)
	old := bytes.Repeat([]byte{1}, 64*sectorSize)
	f := durableFile(t, m, "f", old)
	want := bytes.Repeat([]byte{2}, 64*sectorSize)
	_, err := f.WriteAt(want, 0)
	check(t, err)
	in := m.Inject(Fault{Ops: OpSync})
	if err := f.SyncData(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("SyncData = %v, want EIO", err)
	}
	check(t, f.SyncData()) // a retry "succeeds"
	if in.Fired() != 1 || m.Stats().FailedSyncs != 1 {
		t.Errorf("fired %d times, counted %d", in.Fired(), m.Stats().FailedSyncs)
	}
	if got := content(t, m, "f"); !bytes.Equal(got, want) {
		t.Fatal("the page cache lost its content at once")
	}
	c := m.CrashCloneWith(KeepUnsynced())
	got := content(t, c, "f")
	lost := bytes.Count(got, []byte{1}) / sectorSize
	if lost == 0 || lost == 64 {
		t.Fatalf("%d of 64 sectors lost, want some and not all", lost)
	}
	if n := c.Stats().Cut.SectorsLost; n != lost {
		t.Errorf("the report counts %d lost sectors, there are %d", n, lost)
	}
	_, err = f.WriteAt(sectors(3), 0) // a sector gets to the disk only if it is written again
	check(t, err)
	check(t, f.SyncData())
	copy(got, sectors(3))
	if !bytes.Equal(content(t, m.CrashCloneWith(LoseUnsynced()), "f"), got) {
		t.Error("a sector written again and synced is not durable, or a lost one came back")
	}
	m.DropCaches()
	if !bytes.Equal(content(t, m, "f"), got) {
		t.Error("after eviction readers do not see what the disk holds")
	}
}

func TestWriteFaultsWriteAPart(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "a.log", nil)
	other := durableFile(t, m, "b.idx", nil)
	in := m.Inject(Fault{Ops: OpWrite, Match: "*.log", Skip: 1, Count: 20, Err: syscall.ENOSPC})
	if _, err := f.WriteAt(sectors(1), 0); err != nil {
		t.Fatalf("the write to be skipped failed: %v", err)
	}
	partly := false
	for range 20 {
		_, err := other.WriteAt(sectors(1), 0)
		check(t, err)
		n, err := f.WriteVecAt([][]byte{sectors(1), sectors(2)}, sectorSize)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("err = %v", err)
		}
		partly = partly || n > 0 && n < 2*sectorSize
		if size := must(f.Size()); size < int64(n) {
			t.Fatalf("%d bytes reported written, the file has %d", n, size)
		}
	}
	if !partly || in.Fired() != 20 {
		t.Errorf("partly = %v, fired = %d", partly, in.Fired())
	}
	if _, err := f.WriteAt(sectors(1), 0); err != nil {
		t.Errorf("the fault outlived its count: %v", err)
	}
}

func TestReadFaultsAndBitFlips(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "d", bytes.Repeat([]byte{7}, 10000))
	in := m.Inject(Fault{Ops: OpRead, Match: "/d", Count: -1})
	for range 3 {
		if n, err := f.ReadAt(make([]byte, 10), 0); n != 0 || !errors.Is(err, syscall.EIO) {
			t.Fatalf("ReadAt = %d, %v", n, err)
		}
	}
	if in.Fired() != 3 {
		t.Errorf("fired %d times", in.Fired())
	}
	in.Remove()
	want := content(t, m, "d")
	clone := m.CrashClone(1)
	check(t, m.FlipBit("d", 4100, 3))
	want[4100] ^= 8
	if !bytes.Equal(content(t, m, "d"), want) {
		t.Error("readers do not see the flipped bit, or something else changed")
	}
	if !bytes.Equal(content(t, m.CrashCloneWith(LoseUnsynced()), "d"), want) {
		t.Error("the flipped bit is not on the disk")
	}
	if content(t, clone, "d")[4100] != 7 {
		t.Error("the flip reached an older clone")
	}
	if err := m.FlipBit("d", 10000, 0); err == nil {
		t.Error("flipped a bit past the end")
	}
	// An overwrite repairs it.
	_, err := f.WriteAt([]byte{7}, 4100)
	check(t, err)
	check(t, f.Sync())
	if content(t, m.CrashCloneWith(LoseUnsynced()), "d")[4100] != 7 {
		t.Error("the overwrite is not durable")
	}
}

func TestFullDisk(t *testing.T) {
	m := NewMem(1)
	m.SetCapacity(10 * pageSize)
	f := durableFile(t, m, "f", nil)
	n, err := f.WriteAt(bytes.Repeat([]byte{1}, 12*pageSize), 100)
	if want := 10*pageSize - 100; n != want || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("WriteAt = %d, %v; want %d, ENOSPC", n, err, want)
	}
	if free := must(m.FreeSpace("/")); free != 0 || m.Stats().NoSpace != 1 {
		t.Errorf("free = %d, NoSpace = %d", free, m.Stats().NoSpace)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{2}, 10*pageSize), 0); err != nil {
		t.Errorf("overwriting allocated pages: %v", err)
	}
	g := must(m.Create("g")) // names take no space
	check(t, g.Truncate(1<<40))
	if n, err := g.WriteAt([]byte{1}, 1<<39); n != 0 || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a hole took space: %d, %v", n, err)
	}
	check(t, f.Truncate(9*pageSize))
	if n, err := g.WriteAt(make([]byte, pageSize), 0); n != pageSize || err != nil {
		t.Errorf("after truncating: %d, %v", n, err)
	}
	check(t, m.Remove("f"))
	if m.Used() != 10*pageSize {
		t.Errorf("a removed file that is open freed its space: %d used", m.Used())
	}
	check(t, f.Close())
	if m.Used() != pageSize {
		t.Errorf("%d bytes used, want one page", m.Used())
	}
	g2 := must(m.Create("g"))
	if m.Used() != 0 {
		t.Errorf("creating over a file kept its space: %d used", m.Used())
	}
	_, err = g2.WriteAt(make([]byte, 10), 0)
	check(t, err)
	check(t, g.Sync())
	check(t, m.SyncDir("/"))
	m.Crash(1)
	if m.Used() != pageSize {
		t.Errorf("%d bytes used after a power cut, want one page", m.Used())
	}
	m.SetCapacity(0)
	if free := must(m.FreeSpace("/")); free < 1<<30 {
		t.Errorf("free = %d without a capacity", free)
	}
}

// Faults can make every kind of operation fail. Then it has no effect on names.
func TestEveryOperationCanFail(t *testing.T) {
	m := NewMem(1)
	check(t, m.MkdirAll("d"))
	f := durableFile(t, m, "f", sectors(1))
	before := tree(t, m, "/")
	eperm := syscall.EPERM
	in := m.Inject(Fault{Count: -1, Err: eperm})
	_, e1 := m.Create("n")
	_, e2 := m.Open("f")
	_, e3 := m.OpenReadWrite("f")
	_, e4 := m.List("d")
	_, e5 := m.Stat("f")
	_, e6 := m.Lock("l")
	_, e7 := m.FreeSpace("/")
	_, e8 := f.Size()
	errs := []error{
		e1, e2, e3, e4, e5, e6, e7, e8, m.Remove("f"), m.RemoveAll("d"), m.Rename("f", "g"), m.MkdirAll("e"), m.SyncDir("/"),
		f.Truncate(0), f.Sync(), f.SyncData(), f.StartWriteback(0, 1),
	}
	for i, err := range errs {
		if !errors.Is(err, eperm) {
			t.Errorf("operation %d: %v, want EPERM", i, err)
		}
	}
	if in.Fired() != uint64(len(errs)) {
		t.Errorf("fired %d times for %d operations", in.Fired(), len(errs))
	}
	in.Remove()
	if after := tree(t, m, "/"); after != before {
		t.Errorf("failed operations changed the disk:\n%s\nwas:\n%s", after, before)
	}
}

func TestDelaysAddUpForTheDriver(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", nil)
	m.Inject(Fault{Ops: OpSync, Count: 2, Delay: time.Second})
	slow := m.Inject(Fault{Ops: OpWrite | OpSync, Count: -1, Delay: time.Millisecond})
	_, err := f.WriteAt(sectors(1), 0)
	check(t, err)
	check(t, f.Sync()) // delayed, not failed
	if d := m.TakeStall(); d != time.Second+2*time.Millisecond {
		t.Errorf("TakeStall = %v", d)
	}
	check(t, f.Sync())
	check(t, f.Sync())
	if d := m.TakeStall(); d != time.Second+2*time.Millisecond {
		t.Errorf("TakeStall = %v", d)
	}
	if d := m.TakeStall(); d != 0 || slow.Fired() != 4 || m.Stats().Stalls != 6 {
		t.Errorf("TakeStall = %v, fired %d, stalls %d", d, slow.Fired(), m.Stats().Stalls)
	}
}

// A hook can block an operation. If the power fails meanwhile, the operation has no effect.
func TestPowerFailsDuringAStalledSync(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1))
	_, err := f.WriteAt(sectors(2), 0)
	check(t, err)
	begun, release := make(chan struct{}), make(chan struct{})
	m.SetHook(func(op Op, name string, _ time.Duration) {
		if op == OpSync {
			close(begun)
			<-release
		}
	})
	done := make(chan error, 1)
	go func() { done <- f.Sync() }()
	<-begun
	m.CrashWith(LoseUnsynced())
	close(release)
	if err := <-done; !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Sync = %v, want fs.ErrClosed", err)
	}
	m.SetHook(nil)
	if got := content(t, m, "f"); !bytes.Equal(got, sectors(1)) {
		t.Error("a sync of a dead process reached the disk")
	}
}

// The lost sectors of this file hold only zeros, so that its pages need no memory.
func TestCachesMayBeDroppedAfterZerosWereLost(t *testing.T) {
	d := newFileData()
	d.page(0, true).lost = allSectors
	d.markUnsettled(0)
	d.sync()
	if d.dropCache(); !d.tainted {
		t.Error("the sync has forgotten the lost sectors")
	}
}
