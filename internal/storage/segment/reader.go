package segment

import (
	"errors"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// chunkBytes is how much the background work reads or writes at a time.
const chunkBytes = 256 << 10

// reader reads the blocks of one segment as it was when the reader was made. All batches that leave
// the package have passed through a reader, or were appended by this process and are still cached.
//
// Errors are *files.DamageError, after which the segment is flagged, *files.IOError, and
// ErrReplaced if the segment's files were deleted or the log was closed.
type reader struct {
	log   *Log
	seg   *segment
	index index.Index // a snapshot, so the reader does not see later appends
	at    index.Mark  // where the next read begins
	class iosched.Class
	// flagged says that corruption had been found in the segment.
	flagged  bool
	salvaged *manifest.Salvage // see manifest.Row
}

// oneBlock is a byte limit that no block meets. With it reader.read returns just the rest of the present block.
const oneBlock = -1

// usualBlocks is the number of standard blocks in a fetch of 1 MiB. A list of so many marks stays on the stack.
const usualBlocks = 32

// newReader returns a reader at the segment's start. Log.mu is held.
func newReader(l *Log, s *segment) reader {
	snapshot := index.Index{Geometry: l.head.Geometry, State: s.row.State, File: s.indexFile, Recent: s.recent}
	return reader{
		log: l, seg: s, index: snapshot, at: snapshot.Start(), flagged: s.damage != nil, salvaged: s.row.Salvaged,
	}
}

func (r *reader) done() bool { return r.at.Offset >= r.index.End.Offset }

// block is index.Index.Block. It rebuilds the segment index if that is necessary.
func (r *reader) block(offset int64) (from, to index.Mark, err error) {
	err = r.withIndex(func() (err error) {
		from, to, err = r.index.Block(offset)
		return err
	})
	return from, to, err
}

// seek moves forward to the block with an offset, or to the segment's end.
func (r *reader) seek(offset int64) error {
	switch {
	case offset >= r.index.End.Offset:
		r.at = r.index.End
	case offset > r.at.Offset:
		from, _, err := r.block(offset)
		if err != nil {
			return err
		}
		r.at = from
	}
	return nil
}

// blockEnds appends to list the end marks of the next blocks, as long as their total size does not exceed maxBytes and
// they lie below the offset limit. It stops at an unusable page.
func (r *reader) blockEnds(list []index.Mark, maxBytes, limit int64) []index.Mark {
	for at := r.at; at.Offset < r.index.End.Offset; {
		_, to, err := r.index.Block(at.Offset)
		if err != nil || to.Pos-r.at.Pos > maxBytes || to.Offset > limit {
			break
		}
		list = append(list, to)
		at = to
	}
	return list
}

// read appends checked batches to b: the rest of the present block in any case, and further blocks within maxBytes and
// limit (see blockEnds). It stops before a corrupt block, and fails only if that is the first. The reader must not be
// done.
func (r *reader) read(b []byte, maxBytes, limit int64) ([]byte, error) {
	ends := r.blockEnds(make([]index.Mark, 0, usualBlocks), maxBytes, limit)
	if len(ends) == 0 {
		_, to, err := r.block(r.at.Offset)
		if err != nil {
			return b, err
		}
		ends = append(ends, to)
	}

	from := r.at.Offset
	b, err := r.readTo(b, ends)
	if r.at.Offset > from {
		return b, nil // The next read begins where the error was.
	}
	return b, err
}

// readTo appends the checked batches up to the last of some ascending marks to b. It stops at the last mark before a
// fault, and returns the batches up to there with the error.
func (r *reader) readTo(b []byte, ends []index.Mark) ([]byte, error) {
	// The bytes go into b's spare capacity, and become part of b only once they are verified.
	size := int(ends[len(ends)-1].Pos - r.at.Pos)
	b = slices.Grow(b, size)
	err := r.readFull(b[len(b):len(b)+size], r.at.Pos)
	if err != nil && len(ends) == 1 {
		return b, r.classifyError(err)
	}
	if err != nil {
		return r.readSingly(b, ends)
	}

	for _, to := range ends {
		end := len(b) + int(to.Pos-r.at.Pos)
		if err := index.Check(b[len(b):end], r.at, to); err != nil {
			return b, r.classifyError(err)
		}
		b = b[:end]
		r.at = to
	}
	return b, nil
}

// readSingly is readTo with one read for each mark, because the fault of a longer read may lie in a later block.
func (r *reader) readSingly(b []byte, ends []index.Mark) (_ []byte, err error) {
	for i := 0; i < len(ends) && err == nil; i++ {
		b, err = r.readTo(b, ends[i:i+1])
	}
	return b, err
}

// PieceBytes is how much of a file is in memory at a time while it is verified or copied to a client.
const PieceBytes = 64 << 10

var pieces = sync.Pool{New: func() any { return new([PieceBytes]byte) }}

// verify checks the bytes of the file between c.At and c.To, piece by piece. If each is not nil, it is called with
// every piece.
func (r *reader) verify(c *index.Checker, each func(piece []byte)) error {
	from := c.At.Pos
	err := r.scheduled(from, c.To.Pos, func() error {
		buf := pieces.Get().(*[PieceBytes]byte) // A read that waits for its turn holds no buffer.
		defer pieces.Put(buf)

		for pos := from; pos < c.To.Pos; pos += PieceBytes {
			piece := buf[:min(c.To.Pos-pos, PieceBytes)]
			if err := r.seg.readFull(piece, pos); err != nil {
				return err
			}
			if err := c.Add(piece); err != nil {
				return err
			}
			if each != nil {
				each(piece)
			}
		}
		return c.Finish()
	})
	if err != nil {
		return r.classifyError(err)
	}

	r.seg.checked.add(from, c.To.Pos)
	return nil
}

// fileEnd returns how many of the reader's bytes are in the file. The others are in the segment's tail.
func (r *reader) fileEnd() int64 { return min(r.index.End.Pos, r.seg.tail.Start()) }

// lastBytes is the size of a segment's end that is read without a look at the page cache. It is nearly always cached, and
// otherwise takes one small operation.
const lastBytes = 32 << 10

// readFull fills b from a position of the segment. Bytes that are not cached come through the I/O scheduler.
func (r *reader) readFull(b []byte, pos int64) error {
	return r.scheduled(pos, pos+int64(len(b)), func() error { return r.seg.readFull(b, pos) })
}

// scheduled calls read, which reads the bytes [pos, end) of the segment, when it is their turn.
func (r *reader) scheduled(pos, end int64, read func() error) error {
	fileEnd := r.fileEnd()
	if r.log.env.IO == nil || pos >= fileEnd || pos >= r.index.End.Pos-lastBytes {
		return read()
	}
	end = min(end, fileEnd)

	f, err := r.seg.log.Acquire(false)
	if err != nil {
		return err
	}
	defer r.seg.log.Release()

	r.noticeEvictionAhead(f, pos, end)

	if r.class == iosched.Scrub { // The scrubber would drop what was read ahead.
		cold := r.log.env.IO.Load(r.class, f, pos, end)
		if cold {
			r.seg.checked.forgetWithin(pos, end)
		}
		return read()
	}

	cold, err := r.log.env.IO.Stream(r.class, f, pos, end, fileEnd, read)
	if cold {
		r.seg.checked.forgetWithin(end, end+iosched.ReadAhead)
	}
	return err
}

// noticeEvictionAhead forgets verified bytes that the kernel's read-ahead may reload during a read of [pos, end). A large
// read-ahead stays so far ahead of a reader that none of its reads is cold. The scrubber, too, can keep one going.
//
// The look at the page cache takes up to 65 µs, so it is only done for a reader that approaches another one's bytes.
// Bytes that have been verified do not set off a read-ahead, because the kernel does that at their first read.
func (r *reader) noticeEvictionAhead(f vfs.File, pos, end int64) {
	limit := min(end+iosched.ReadAhead, r.fileEnd())
	for _, ahead := range r.seg.checked.between(pos, limit) {
		if !vfs.Resident(f, ahead.from, ahead.to-ahead.from) {
			r.seg.checked.forgetWithin(ahead.from, ahead.to)
		}
	}
}

// scratch pools the buffers for blocks of which only a part is returned to the caller.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// each reads block by block from the reader's position on. It calls visit for the batches with
// offsets in [from, limit), until that returns false.
func (r *reader) each(from, limit int64, visit func(record.Header, []byte) bool) error {
	buf := scratch.Get().(*[]byte)
	defer scratch.Put(buf)
	if err := r.seek(from); err != nil {
		return err
	}

	for !r.done() && r.at.Offset < limit {
		var err error
		*buf, err = r.read((*buf)[:0], 0, limit)
		if err != nil {
			return err
		}

		for h, b := range batchesOf(*buf) {
			if h.BaseOffset >= limit {
				return nil
			}
			if h.LastOffset() < from {
				continue
			}
			more := visit(h, b)
			if !more {
				return nil
			}
		}
	}
	return nil
}

// view is the list of a log's segments at one moment.
type view struct {
	log        *Log
	segs       []*segment
	start, end int64
}

// maxTries limits the attempts of a lookup while compaction keeps replacing the files that it
// needs.
const maxTries = 32

// withView runs a lookup. If a file was deleted meanwhile, it runs it again with a new view.
func (l *Log) withView(lookup func(v view) error) (err error) {
	for range maxTries {
		l.mu.RLock()
		v := view{log: l, segs: l.segs, start: l.head.Start, end: l.endLocked()}
		closed := l.closed
		l.mu.RUnlock()
		if closed {
			return ErrClosed
		}

		err = lookup(v)
		if !errors.Is(err, ErrReplaced) {
			break
		}
	}
	return err
}

// reader returns a reader of the segment with an offset, which is below v.end.
func (v view) reader(offset int64) reader {
	v.log.mu.RLock()
	defer v.log.mu.RUnlock()
	return newReader(v.log, v.segs[segmentAt(v.segs, offset)])
}

// holds returns an *OffsetError unless a read may begin at the offset.
func (v view) holds(offset int64) error {
	if offset < v.start || offset > v.end {
		return &OffsetError{Offset: offset, Start: v.start, End: v.end}
	}
	return nil
}
