package segment

import (
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/vfs"
)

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
	if len(b) < files.MinSpan {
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
	if most < files.MinSpan || at.searched {
		return 0, false
	}
	end, more, known := s.checked.until(at.pos, at.pos+most, min(limit, at.end)-s.base)
	size := int64(end.pos) - at.pos
	// A short piece in front of batches that were not checked is read together with them, which
	// makes all of it known.
	if !known || size < files.MinSpan || !more && size < most/2 && int64(end.pos) < at.size {
		return 0, false
	}
	span := s.log.Span(at.pos, size, l.clk.Now, func(f vfs.File) bool {
		l.mu.RLock()
		changed := at.changedLocked() // then f may not be the file that was checked
		l.mu.RUnlock()
		if !changed && vfs.Cached(f, at.pos, size) {
			return true
		}
		s.checked.forget()
		return false
	})
	if span.File == nil {
		return 0, false
	}
	*out = span
	return s.base + int64(end.rel), true
}
