package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/chronik-go/chronik/internal/record"
)

// walkChunk is how many bytes walk reads at a time: a few index intervals.
const walkChunk = 16 << 10

var walkBufs = sync.Pool{New: func() any { return new([walkChunk]byte) }}

// walk calls fn with the header and the position of every batch in bytes [pos, size) of a segment,
// until fn returns stop. It does not read records, so any field of a header may be damaged. The
// first batch must begin at the offset next; below holes it may begin later. With next -1 it may
// begin anywhere.
func walk(s *slot, pos, size, next, holes int64, fn func(h record.Header, pos int64) (stop bool, err error)) error {
	buf := walkBufs.Get().(*[walkChunk]byte)
	defer walkBufs.Put(buf)
	var have []byte // bytes from haveAt on
	haveAt := pos
	for pos < size {
		off := pos - haveAt
		if off+record.BatchOverhead > int64(len(have)) {
			var err error
			if have, err = readHeaders(s, buf[:min(walkChunk, size-pos)], pos); err != nil {
				return err
			}
			haveAt, off = pos, 0
		}
		h, err := record.CheckHeader(have[off:])
		if err != nil {
			return &DamageError{File: s.Path(), Offset: pos, Reason: "bad batch header", Err: err}
		}
		if err := checkPlace(s, h, pos, size, next, holes); err != nil {
			return err
		}
		if stop, err := fn(h, pos); stop || err != nil {
			return err
		}
		next = h.LastOffset() + 1
		pos += int64(h.Size())
	}
	return nil
}

// readHeaders fills b from pos on, and returns it. If damage lies behind the first header, it
// returns only that header.
func readHeaders(s *slot, b []byte, pos int64) ([]byte, error) {
	err := s.ReadFull(b, pos)
	if badPage(err) || fileEnded(err) {
		b = b[:min(record.BatchOverhead, len(b))]
		err = s.ReadFull(b, pos)
	}
	if err != nil {
		return nil, shortRead(s, pos, err)
	}
	return b, nil
}

// walkSound is walk for the batches with offsets in [start, limit). It checks a batch as a fetch
// does, before fn gets it. A position other than 0 must have been confirmed by an index.
func walkSound(l *Log, s *segment, pos, size, start, limit, holes int64, fn func(h record.Header, pos int64) (stop bool, err error)) error {
	l.mu.RLock()
	end, known := s.end, l.epochs
	l.mu.RUnlock()
	crc := newCRCCheck(s)
	defer crc.done()
	next := int64(-1)
	if pos == 0 {
		next = s.base
	}
	var last record.Header
	lastAt := int64(-1)
	// A batch that seems to end below start is checked only if a gap follows: it may hold start.
	skipped := func(follower int64) error {
		if lastAt < 0 || last.LastOffset() >= start || follower <= start {
			return nil
		}
		return crc.batch(last, lastAt)
	}
	err := walk(&s.log, pos, size, next, holes, func(h record.Header, pos int64) (bool, error) {
		if err := cmp.Or(skipped(h.BaseOffset), checkEnd(&s.log, h, pos, end)); err != nil {
			return true, err
		}
		if last, lastAt = h, pos; h.LastOffset() < start || h.BaseOffset >= limit {
			return h.BaseOffset >= limit, nil
		}
		if err := known.check(h); err != nil {
			return true, &DamageError{File: s.log.Path(), Offset: pos, Reason: "batch", Err: err}
		}
		if err := crc.batch(h, pos); err != nil {
			return true, err
		}
		return fn(h, pos)
	})
	if err != nil {
		return err
	}
	if behind := lastAt + int64(last.Size()); lastAt >= 0 && s.base < holes && behind < size {
		if h, err := headerAt(&s.log, behind); err == nil { // see confirmed
			return checkPlace(&s.log, h, behind, math.MaxInt64, last.LastOffset()+1, holes)
		}
	}
	return skipped(end)
}

// checkLength is called for a batch that a gap follows. A changed length looks like a gap: it
// reports that if the batch is damaged, and a sound one lies within its bytes.
func checkLength(crc *crcCheck, h record.Header, pos int64) error {
	bad := crc.batch(h, pos)
	if damageOf(bad) == nil {
		return bad
	}
	_, _, _, hides, err := crc.upTo(pos+int64(h.Size())).resync(pos, h.BaseOffset+1, nil)
	if hides {
		return bad
	}
	return err
}

// checkPlace checks that the batch at pos fits into the segment, and that it begins at the offset
// next or, below holes, later.
func checkPlace(s *slot, h record.Header, pos, size, next, holes int64) error {
	if reason := misplaced(h, s.Base(), pos, size, next, holes); reason != "" {
		return &DamageError{File: s.Path(), Offset: pos, Reason: reason}
	}
	return nil
}

// checkEnd reports a batch that does not end before the offset end, where its segment ends.
func checkEnd(s *slot, h record.Header, pos, end int64) error {
	if h.LastOffset() < end {
		return nil
	}
	return &DamageError{File: s.Path(), Offset: pos, Reason: fmt.Sprintf("batch ends at offset %d, the segment at %d", h.LastOffset(), end-1)}
}

// misplaced returns why a batch can't be at pos in a segment that begins at the offset base and has
// size bytes, or "".
func misplaced(h record.Header, base, pos, size, next, holes int64) string {
	switch {
	case int64(h.Size()) > size-pos:
		return fmt.Sprintf("batch of %d bytes, %d left", h.Size(), size-pos)
	case h.BaseOffset < base || next >= 0 && !mayFollow(h.BaseOffset, next, holes):
		return fmt.Sprintf("batch begins at offset %d, expected %d", h.BaseOffset, max(next, base))
	}
	return ""
}

// shortRead returns a *DamageError if err is that of a read beyond the file's end: the file should
// be longer. It does the same for a bad page.
func shortRead(s *slot, pos int64, err error) error {
	if badPage(err) {
		return &DamageError{File: s.Path(), Offset: pos, Reason: unreadablePage, Err: err}
	}
	if fileEnded(err) {
		return &DamageError{File: s.Path(), Offset: pos, Reason: "file is shorter than it was", Err: err}
	}
	return err
}

// fileEnded reports whether err is that of a read beyond the file's end.
func fileEnded(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// headerAt reads the header of the batch at pos.
func headerAt(f *slot, pos int64) (record.Header, error) {
	var b [record.BatchOverhead]byte
	if err := f.ReadFull(b[:], pos); err != nil {
		return record.Header{}, shortRead(f, pos, err)
	}
	h, err := record.CheckHeader(b[:])
	if err != nil {
		err = &DamageError{File: f.Path(), Offset: pos, Reason: "bad batch header", Err: err}
	}
	return h, err
}
