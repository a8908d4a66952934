package segment

import (
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Position remembers where an offset is in its segment's file, between calls of Measure. The zero value knows nothing.
type Position struct {
	known   bool
	segment uint64 // the id of its index
	offset  int64
	pos     int64
}

// Measure returns how many bytes Read would return without q.MaxBytes, or some number above q.MaxBytes if there are
// more. It works from positions in the log. Only an offset within a block makes it read that block, and from saves that
// for q.Offset. continues says that later segments have offsets below q.Limit, whose bytes are not counted.
//
// Errors are those of Read.
func (l *Log) Measure(q Request, from *Position) (bytes int64, continues bool, err error) {
	err = l.withView(func(v view) error {
		bytes = 0
		continues = false
		if err := v.holds(q.Offset); err != nil || q.Offset >= min(q.Limit, v.end) {
			return err
		}

		r := v.reader(q.Offset)
		r.class = q.Class
		bytes, err = r.measure(&q, from)
		continues = r.index.End.Offset < min(q.Limit, v.end)
		return err
	})
	return bytes, continues, err
}

func (r *reader) measure(q *Request, from *Position) (int64, error) {
	if !from.known || from.segment != r.index.ID || from.offset != q.Offset {
		if err := r.moveTo(q.Offset); err != nil {
			return 0, err
		}
		*from = Position{known: true, segment: r.index.ID, offset: q.Offset, pos: r.at.Pos}
	}

	if err := r.resume(q.Limit); err != nil {
		return 0, err
	}
	if atLeast := r.at.Pos - from.pos; atLeast > int64(q.MaxBytes) {
		return atLeast, nil
	}

	err := r.moveTo(q.Limit)
	return r.at.Pos - from.pos, err
}

// moveTo moves the reader before the first batch that ends above an offset, or to the segment's end.
func (r *reader) moveTo(offset int64) error {
	if err := r.resume(offset); err != nil {
		return err
	}
	if r.at.Offset >= offset || r.done() {
		return nil
	}

	_, blockEnd, err := r.block(offset)
	if err != nil {
		return err
	}

	r.noticeEviction()
	from := r.at
	found := r.at
	skip := func(h record.Header, after index.Mark) {
		if h.LastOffset() < offset {
			found = after
		}
	}
	if err := r.verify(&index.Checker{At: from, To: blockEnd, Visit: skip}, nil); err != nil {
		return err
	}

	r.at = found
	r.remember(from)
	return nil
}
