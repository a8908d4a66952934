package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Span is a part of a segment's file, [Off, Off+Size), that holds whole batches. They were checked,
// and are in the page cache. The file stays open until Release, also if the segment is deleted
// meanwhile.
type Span struct {
	File      vfs.File // nil in a Span that is empty
	Off, Size int64
	slot      *slot
	now       func() time.Time
}

// Release must be called once for every Span that is not empty.
func (s *Span) Release() {
	if s.slot != nil { // tests make spans of other files
		s.slot.noteSent(s.now()) // only now has the kernel taken the last part
		s.slot.files.spans.Add(-1)
		s.slot.release()
	}
	*s = Span{}
}

// minSpan is the size below which it is cheaper to copy batches than to have the kernel send them.
const minSpan = 32 << 10

// beginChange announces that a segment's bytes may change: a header is mended, or a copy replaces
// the file. Until endChange, reads check all batches and note nothing. The caller holds flushMu and
// appendMu.
func beginChange(l *Log, s *segment) {
	l.mu.Lock()
	s.changing = true
	l.mu.Unlock()
	s.checked.forget()
	l.cursors.clear()
}

func endChange(l *Log, s *segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.changing = false
	s.changes++
}

// changedLocked reports whether the segment's bytes may have changed since the place was looked up.
func (p *place) changedLocked() bool { return p.s.changing || p.s.changes != p.changes }

// noteRead notes that a read of size bytes at a place has ended at the offset next, and that it has
// found the batches b sound. It notes nothing if Log.replaced has changed meanwhile: an offset may
// have been mended, or the leader epochs that it has compared do not count any more.
func (l *Log) noteRead(at *place, next, size int64, b []byte) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.closed || at.s.gone || at.changedLocked() || l.replaced != at.replaced {
		return
	}
	l.cursors.put(at.from, next, at.s, at.pos+size)
	if len(b) < minSpan {
		return
	}
	for pos := at.pos; len(b) > 0; {
		h, _ := record.ParseHeader(b) // checked before
		at.s.checked.add(pos, pos+int64(h.Size()), h.BaseOffset-at.s.base, h.LastOffset()+1-at.s.base)
		pos += int64(h.Size())
		b = b[h.Size():]
	}
}

// span fills out with the batches from at on that may be sent, and returns the offset after them.
// It returns false if the batches must be read: because they were not checked, are not in the page
// cache or are small, or because half of the files that may be open are being sent already, perhaps
// to slow clients. They are also read if the place was searched in the file, because the search may
// have brought them back from the disk.
func (l *Log) span(at *place, limit int64, maxBytes int, out *Span) (next int64, ok bool) {
	s := at.s
	most := min(int64(maxBytes), at.size-at.pos)
	if most < minSpan || at.searched {
		return 0, false
	}
	end, more, known := s.checked.until(at.pos, at.pos+most, min(limit, at.end)-s.base)
	size := int64(end.pos) - at.pos
	// A short piece in front of batches that were not checked is read together with them, which
	// makes all of it known.
	if !known || size < minSpan || !more && size < most/2 && int64(end.pos) < at.size {
		return 0, false
	}
	files := s.log.files
	if int(files.spans.Add(1)) > files.maxOpen/2 {
		files.spans.Add(-1)
		return 0, false
	}
	f, err := s.log.acquire(false)
	if err == nil {
		l.mu.RLock()
		changed := at.changedLocked() // then f may not be the file that was checked
		l.mu.RUnlock()
		if !changed && vfs.Cached(f, at.pos, size) {
			s.log.noteSent(l.clk.Now())
			*out = Span{File: f, Off: at.pos, Size: size, slot: &s.log, now: l.clk.Now}
			return s.base + int64(end.rel), true
		}
		s.log.release()
		s.checked.forget()
	}
	files.spans.Add(-1)
	return 0, false
}
