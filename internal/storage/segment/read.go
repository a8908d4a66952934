package segment

import (
	"errors"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Request asks for batches.
type Request struct {
	Offset   int64         // the first batch returned contains this offset, or follows a gap at it
	Limit    int64         // only batches that end below this offset are returned
	MaxBytes int           // bounds all batches together; the first one may be larger
	Exact    bool          // MaxBytes applies to the first batch too
	Buf      []byte        // gets the batches if its capacity is enough
	Class    iosched.Class // of the reads that miss the page cache
	// Reserve, if it is not nil, is called with the size of a first batch above MaxBytes, before that is read into
	// memory. If it returns false, the response has no batch. It must not wait.
	Reserve func(bytes int) bool
}

// Read returns whole, checked batches of one segment. They belong to the caller. It stops before a
// corrupt block, and fails only if it has no batch by then.
//
// next is the offset for the next read: after the last batch, or after a gap that follows it. If nothing is left below
// q.Limit, next is q.Limit. If q.Exact or q.Reserve has excluded the first batch, next is q.Offset.
//
// Errors are *OffsetError, *files.DamageError, *files.IOError and ErrClosed.
func (l *Log) Read(q Request) (batches []byte, next int64, err error) {
	batches, _, next, err = l.ReadSpan(q, 0)
	return batches, next, err
}

// ErrNoSpan says that batches can't stay in their file, because the segment is flagged or too many files are being sent.
// Read can still return them.
var ErrNoSpan = errors.New("segment: these batches must be read into memory")

// ReadSpan is like Read, but if the batches have spanFrom bytes or more, it leaves them in their file and returns a
// Span, which the caller must release. It may then use only half of q.MaxBytes. With a spanFrom of 0 it is Read.
//
// Errors are ErrNoSpan and those of Read.
func (l *Log) ReadSpan(q Request, spanFrom int) (batches []byte, span *Span, next int64, err error) {
	f := fetch{Request: q, spanFrom: int64(spanFrom)}
	if err := l.withView(f.run); err != nil {
		return nil, nil, 0, err
	}
	return f.out, f.span, f.next, nil
}

// fetch is the state of one read. It first finds the marks between which the batches lie, and then either copies these
// or returns their span.
type fetch struct {
	Request
	spanFrom int64

	reader reader // of the segment that is being read; it stays before the first batch until the batches are copied
	out    []byte // the batches of the response, unless it has a span
	span   *Span
	next   int64 // see Log.Read
	ended  bool  // no further batch belongs in the response
}

// run makes one attempt. It goes on to a later segment only if the earlier ones have nothing but a gap left.
func (f *fetch) run(v view) error {
	f.out = f.Buf[:0]
	f.next = f.Limit
	f.ended = false
	if err := v.holds(f.Offset); err != nil {
		return err
	}

	for at := f.Offset; at < min(f.Limit, v.end); at = f.reader.index.End.Offset {
		f.reader = v.reader(at)
		f.reader.class = f.Class
		if err := f.readSegment(); err != nil {
			return err
		}
		if f.ended || len(f.out) > 0 {
			break
		}
	}
	return nil
}

// readSegment fills the response from the reader's segment, unless only a gap is left there.
func (f *fetch) readSegment() error {
	r := &f.reader
	if err := r.resume(f.Offset); err != nil {
		return err
	}
	r.noticeEviction()

	ends, stoppedBy := f.locate(make([]index.Mark, 0, usualBlocks))
	if len(ends) == 0 {
		return stoppedBy
	}

	from := r.at
	err := f.deliver(ends)
	r.remember(from)

	switch {
	case len(f.out) > 0 || f.span != nil:
		return nil // The batches before an error are served. The next fetch begins where the error was.
	case err != nil:
		return err
	}
	return stoppedBy
}

// resume moves to an offset if a fetch has begun or ended there, and otherwise to the start of its block.
func (r *reader) resume(offset int64) error {
	r.log.cursors.resume(r, offset)
	return r.seek(offset)
}

// remember lets later fetches resume at from, and at the reader's position.
func (r *reader) remember(from index.Mark) {
	if r.at.Pos > from.Pos {
		r.log.cursors.put(r, from)
	}
}

// noticeEviction forgets the segment's verified bytes if the next ones have left the page cache. Otherwise a read would
// reload them from the disk, and its read-ahead would make further bytes look cached and verified to the next fetch.
func (r *reader) noticeEviction() {
	const pageBytes = 4 << 10 // A consumer at the end of a busy log reads less, and is spared the system call.
	verified := min(r.seg.checked.from(r.at.Pos), r.fileEnd()-r.at.Pos)
	if verified < pageBytes {
		return
	}

	file, err := r.seg.log.Acquire(false)
	if err != nil {
		return // The read fails too, and reports that.
	}
	defer r.seg.log.Release()

	if !vfs.Resident(file, r.at.Pos, min(verified, MinSpan)) {
		r.seg.checked.forget()
	}
}

// locate moves the reader before the first batch of the response. It appends the marks at which the response's blocks
// end to ends, the last of which may lie within a block. With an error, the marks before the fault are still valid.
func (f *fetch) locate(ends []index.Mark) ([]index.Mark, error) {
	r := &f.reader
	for at := r.at; !f.ended && at.Offset < min(f.Limit, r.index.End.Offset); {
		_, blockEnd, err := r.block(at.Offset)
		if err != nil {
			return ends, err
		}

		end, err := f.endInBlock(at, blockEnd)
		if err != nil {
			return ends, err
		}
		if end.Pos > r.at.Pos || end == blockEnd {
			ends = append(ends, end)
		}
		at = end
	}
	return ends, nil
}

// endInBlock returns up to where the block between two marks belongs in the response. If that is not its end, the
// response has ended.
func (f *fetch) endInBlock(at, blockEnd index.Mark) (index.Mark, error) {
	taken := int(at.Pos - f.reader.at.Pos)
	blockSize := int(blockEnd.Pos - at.Pos)
	allRequested := f.Offset <= at.Offset && blockEnd.Offset <= f.Limit
	if allRequested && taken+blockSize <= f.MaxBytes {
		return blockEnd, nil
	}

	// The whole block must be read to verify any part of it, so first see whether that is of use.
	largeSpan := f.spanFrom > 0 && taken >= max(f.MaxBytes/2, MinSpan)
	if largeSpan || f.exceedsBudget(taken, record.BatchOverhead) {
		f.endEarly()
		return at, nil
	}

	if allRequested {
		batchSize := f.peekSize(at, blockEnd)
		if batchSize != unknownSize && f.exceedsBudget(taken, batchSize) {
			f.endEarly()
			return at, nil
		}
		if batchSize == blockSize { // This is the response's first batch, which may exceed MaxBytes.
			return blockEnd, nil
		}
	}
	return f.scanBlock(at, blockEnd)
}

// unknownSize stands for the size of a batch whose header can't be read.
const unknownSize = 0

// peekSize returns the unverified size of the batch at a mark, or unknownSize. When the response is full, this avoids
// reading another block, which may have megabytes. A wrong size only makes the response shorter.
func (f *fetch) peekSize(at, blockEnd index.Mark) int {
	var header [record.BatchOverhead]byte
	if err := f.reader.readFull(header[:], at.Pos); err != nil {
		return unknownSize
	}

	h, err := record.CheckHeader(header[:])
	if err != nil || int64(h.Size()) > blockEnd.Pos-at.Pos {
		return unknownSize
	}
	return h.Size()
}

// exceedsBudget reports whether MaxBytes excludes a further batch of a size, after taken bytes.
func (f *fetch) exceedsBudget(taken, size int) bool {
	limited := f.Exact || taken > 0
	return limited && taken+size > f.MaxBytes
}

// endEarly ends the response before a batch that does not fit. If there are earlier batches, deliver advances next.
func (f *fetch) endEarly() {
	f.next = f.Offset
	f.ended = true
}

// scanBlock is endInBlock for a block of which only some batches may belong in the response. It verifies the block, and
// moves the reader past the batches before the requested offset.
func (f *fetch) scanBlock(at, blockEnd index.Mark) (index.Mark, error) {
	r := &f.reader
	pick := selection{Request: f.Request, start: r.at, end: at}
	err := r.verify(&index.Checker{At: at, To: blockEnd, Visit: pick.visit}, nil)
	if err != nil {
		return at, err
	}
	r.at = pick.start

	switch {
	case pick.full:
		f.endEarly()
	case pick.atLimit || blockEnd.Offset > f.Limit:
		f.ended = true
	default:
		return blockEnd, nil
	}
	return pick.end, nil
}

// selection finds the batches of a block that belong in a response.
type selection struct {
	Request
	start, end    index.Mark
	full, atLimit bool // why the next batch was left out
}

func (s *selection) visit(h record.Header, after index.Mark) {
	mayExceed := !s.Exact && s.end.Pos == s.start.Pos
	switch {
	case s.full || s.atLimit:
	case h.LastOffset() < s.Offset:
		s.start = after
		s.end = after
	case h.LastOffset() >= s.Limit:
		s.atLimit = true
	case after.Pos-s.start.Pos > int64(s.MaxBytes) && !mayExceed:
		s.full = true
	default:
		s.end = after
	}
}

// deliver puts the batches up to the last of ends into the response, and moves the reader past them.
func (f *fetch) deliver(ends []index.Mark) (err error) {
	r := &f.reader
	end := ends[len(ends)-1]
	size := end.Pos - r.at.Pos

	if f.spanFrom > 0 && size >= f.spanFrom {
		f.span, err = newSpan(r, ends)
		if err != nil {
			return err
		}
		r.at = end
		f.next = end.Offset
		f.ended = true
		return nil
	}

	if size > max(int64(f.MaxBytes), 0) && f.Reserve != nil {
		reserved := f.Reserve(int(size))
		if !reserved {
			f.endEarly()
			return nil
		}
	}
	return f.copyBatches(ends)
}

// copyBatches reads the batches up to the last of ends, or up to a corrupt block.
func (f *fetch) copyBatches(ends []index.Mark) (err error) {
	r := &f.reader
	from := r.at.Pos
	f.out, err = r.readTo(f.out, ends)
	if len(f.out) == 0 {
		return err
	}
	r.seg.checked.add(from, r.at.Pos)

	f.next = r.at.Offset
	if r.done() { // The segment may end in a gap.
		for h := range batchesOf(f.out) {
			f.next = h.LastOffset() + 1
		}
	}
	return err
}
