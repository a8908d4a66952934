package files

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Span is a part of a segment's file, [Off, Off+Size), that holds whole batches. They were checked,
// and are in the page cache. The file stays open until Release, also if the segment is deleted
// meanwhile.
type Span struct {
	File      vfs.File // nil in a Span that is empty
	Off, Size int64
	slot      *Slot
	now       func() time.Time
}

// Release must be called once for every Span that is not empty.
func (s *Span) Release() {
	if s.slot != nil { // tests make spans of other files
		s.slot.NoteSent(s.now()) // only now has the kernel taken the last part
		s.slot.files.spans.Add(-1)
		s.slot.Release()
	}
	*s = Span{}
}

// MinSpan is the size below which it is cheaper to copy batches than to have the kernel send them.
const MinSpan = 32 << 10

// Span returns the bytes [off, off+size) of the file, if usable accepts the open file. The Span is empty otherwise, and
// also if maxOpen/2 spans are being sent already, perhaps to slow clients.
func (s *Slot) Span(off, size int64, now func() time.Time, usable func(vfs.File) bool) Span {
	if int(s.files.spans.Add(1)) <= s.files.maxOpen/2 {
		if f, err := s.Acquire(false); err == nil {
			if usable(f) {
				s.NoteSent(now())
				return Span{File: f, Off: off, Size: size, slot: s, now: now}
			}
			s.Release()
		}
	}
	s.files.spans.Add(-1)
	return Span{}
}
