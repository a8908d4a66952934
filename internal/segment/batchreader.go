package segment

import (
	"fmt"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/record"
)

// batchReader reads a segment's batches for compaction, one after the other, and checks each
// completely.
type batchReader struct {
	s                *segment
	name             string
	pos, size        int64 // position of the next batch, and bytes of the segment
	next, end, holes int64
	known            epochs
	buf, have        []byte
	read             int64 // bytes read so far, in all segments
}

func (r *batchReader) open(l *Log, s *segment) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	r.s, r.name = s, filepath.Base(s.log.Path())
	r.pos, r.size, r.next, r.end, r.holes, r.known = 0, s.size, s.base, s.end, l.cleaned.Holes, l.epochs
	r.have = nil
}

// batch returns the next batch, or nil at the segment's end. The batch is valid until the next
// call.
func (r *batchReader) batch() (h record.Header, b []byte, err error) {
	if r.pos >= r.size {
		return h, nil, nil
	}
	want := record.BatchOverhead
	for {
		if err := r.fill(want); err != nil {
			return h, nil, err
		}
		if h, err = record.CheckHeader(r.have); err != nil {
			return h, nil, r.bad("bad batch header", err)
		}
		if err := checkPlace(&r.s.log, h, r.pos, r.size, r.next, r.holes); err != nil {
			return h, nil, err
		}
		if h.LastOffset() >= r.end {
			return h, nil, r.bad(fmt.Sprintf("batch ends at offset %d, the segment at %d", h.LastOffset(), r.end-1), nil)
		}
		if want = h.Size(); want <= len(r.have) {
			break
		}
	}
	b = r.have[:want]
	if _, err = record.Check(b); err == nil {
		err = r.known.check(h)
	}
	if err != nil {
		return h, nil, r.bad("batch", err)
	}
	r.have = r.have[want:]
	r.pos += int64(want)
	r.next = h.LastOffset() + 1
	return h, b, nil
}

func (r *batchReader) bad(reason string, err error) error {
	return &DamageError{File: r.s.log.Path(), Offset: r.pos, Reason: reason, Err: err}
}

// fill reads on until have holds at least n bytes. A segment with fewer bytes left is damaged.
func (r *batchReader) fill(n int) error {
	if len(r.have) >= n {
		return nil
	}
	size := int(min(max(int64(n), scanChunk), r.size-r.pos))
	if size < n {
		return r.bad(fmt.Sprintf("segment ends in a batch, after %d bytes", size), nil)
	}
	if len(r.buf) < size {
		grown := make([]byte, size)
		copy(grown, r.have)
		r.buf = grown
	} else {
		copy(r.buf, r.have)
	}
	kept := len(r.have)
	if err := r.s.log.ReadFull(r.buf[kept:size], r.pos+int64(kept)); err != nil {
		return shortRead(&r.s.log, r.pos, err)
	}
	r.read += int64(size - kept)
	r.have = r.buf[:size]
	return nil
}
