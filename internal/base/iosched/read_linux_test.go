package iosched

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// writtenFile returns a file of size bytes that are not synced yet. It is closed when the test ends.
func writtenFile(t *testing.T, size int) vfs.File {
	t.Helper()

	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })

	if _, err := f.WriteAt(make([]byte, size), 0); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestOnlyReadsFromTheDiskAreScheduled(t *testing.T) {
	const size, from, to = 8 << 20, 1000, 1 << 20

	f := writtenFile(t, size)
	if !vfs.Resident(f, 0, size) {
		t.Skip("the file system does not report its cached pages")
	}

	var s Scheduler
	o := s.NewOwner()
	if o.Load(ColdRead, f, from, to) {
		t.Error("cached bytes went through the scheduler")
	}

	o.Writeback(Flush, f, 0, size)
	if got := s.Stats()[Flush]; got.Bytes != size || got.Operations < size/maxPiece {
		t.Errorf("the writeback took %+v", got)
	}
	if !vfs.Evict(f, size) {
		t.Skip("the file system keeps its files in memory")
	}

	cold := o.Load(ColdRead, f, from, to)
	if !cold || !vfs.Resident(f, from, to-from) {
		t.Error("the bytes were not loaded")
	}
	if vfs.Resident(f, to+minPiece, 1) {
		t.Error("the kernel has read ahead")
	}
}

// This test can fail only on a disk whose read_ahead_kb exceeds the scheduler's own read-ahead for small reads.
func TestTheKernelStopsReadingAheadWhenADiskTurnsSlow(t *testing.T) {
	const size, readBytes = 64 << 20, 64 << 10
	const turnsSlow, settled = 16 << 20, 32 << 20

	f := writtenFile(t, size)
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if !vfs.Resident(f, 0, size) || !vfs.Evict(f, size) {
		t.Skip("the file system does not report its cached pages, or keeps its files in memory")
	}

	var s Scheduler
	o := s.NewOwner()
	buf := make([]byte, readBytes)
	replay := func(from, to int64, probe time.Duration) (scheduled int64) {
		before := s.Stats()[ColdRead].Bytes
		for at := from; at < to; at += readBytes {
			s.window = window{probes: []time.Duration{probe}, probeAt: time.Now().Add(time.Hour)}

			_, err := o.Stream(ColdRead, f, at, at+readBytes, size, func() error {
				_, err := f.ReadAt(buf, at)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		return s.Stats()[ColdRead].Bytes - before
	}

	replay(0, turnsSlow, fastProbe/2)
	replay(turnsSlow, settled, 2*fastProbe)
	scheduled := replay(settled, size, 2*fastProbe)

	if want := int64(size - settled - ReadAhead); scheduled < want {
		t.Errorf("the scheduler has read %d bytes, and the kernel the rest; want %d or more", scheduled, want)
	}
}
