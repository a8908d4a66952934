package segment

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestUnreadRecordsLeaveThePageCache(t *testing.T) {
	l := onDisk(t, Config{}).open()
	batch := batchAt(t, 0, 1, 10, 512<<10, record.None)
	first := bytes.Clone(batch)
	for range 16 {
		record.SetOffset(batch, l.EndOffset(), 1)
		if err := l.Append(batch); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		l.Writeback(true)
	}
	s := l.activeLocked()
	f, err := s.log.acquire(false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.log.release()
	// A file system in memory keeps all pages. Evict shows that this one can drop them.
	if vfs.Cached(f, 0, s.size) && vfs.Evict(f, s.size) {
		t.Error("all records were still in the page cache")
	}
	if got, _, err := l.ReadNext(0, l.EndOffset(), 1, false, nil); err != nil || !bytes.Equal(got, first) {
		t.Errorf("the first batch: %d bytes of %d, %v", len(got), len(first), err)
	}
}
