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
	f, err := s.log.Acquire(false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.log.Release()
	// A file system in memory keeps all pages. Evict shows that this one can drop them.
	if vfs.Cached(f, 0, s.size) && vfs.Evict(f, s.size) {
		t.Error("all records were still in the page cache")
	}
	if got, _, err := l.ReadNext(0, l.EndOffset(), 1, false, nil); err != nil || !bytes.Equal(got, first) {
		t.Errorf("the first batch: %d bytes of %d, %v", len(got), len(first), err)
	}
}

// The kernel reads ahead, so that dropped bytes may be in the page cache again before a fetch has
// missed them. They have come from the disk then. The file system in memory keeps all pages, and
// stands for that case.
func TestDroppedRecordsAreCheckedAgain(t *testing.T) {
	l := opener{t: t, fs: vfs.NewMem(1), dir: "/t-0", start: -1}.open()
	defer closeLog(t, l)
	for _, unread := range []bool{false, true} {
		fillLarge(t, l, 40)
		flush(t, l)
		l.Writeback(unread)
		if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 128<<10, false); spanned == unread || err != nil {
			t.Errorf("unread %v: the first fetch is sent without a check: %v, %v", unread, spanned, err)
		}
	}
	if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 128<<10, false); !spanned || err != nil {
		t.Errorf("records that were checked again are not served as a span: %v", err)
	}
}
