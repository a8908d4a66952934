package iosched

import (
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

func TestOnlyReadsFromTheDiskAreScheduled(t *testing.T) {
	const size, from, to = 8 << 20, 1000, 1 << 20

	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, size), 0); err != nil {
		t.Fatal(err)
	}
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
