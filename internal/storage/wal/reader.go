package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// reader reads the blocks of one file. It buffers one range of the file, which is larger
// than Limits.ReadMost only for a larger directory.
type reader struct {
	limits *Limits
	f      vfs.File
	name   string
	seq    uint32
	size   int64
	// wantTag is the Options.Tag that the file's blocks must have. It is nil until a valid header or block has been
	// read.
	wantTag *uint64

	// buf has the file's bytes [bufStart, bufEnd).
	buf       []byte
	bufStart  int64
	bufEnd    int64
	readAhead int64 // the least size of the last read; it doubles with each sequential read

	dir []byte // the directory of the block that was read last

	// maxDurable keeps its result here.
	stated      pos
	statedKnown bool
}

// block is a block with a valid directory. Its records are valid until the reader reads another
// one.
type block struct {
	frame
	off int64 // where the block begins in its file

	// These have one element for each record.
	recs []record
	bad  []bool   // the record's body does not match its checksum
	body [][]byte // nil for entries

	anyBad bool // one of bad is true
}

// bodiesOff returns where the body of the block's first record begins in the file.
func (b *block) bodiesOff() int64 { return b.off + frameSize + int64(b.dirLen) }

// end returns where the next block begins.
func (b *block) end() int64 { return b.off + alignUp(int64(b.blockLen)) }

// bytesAt returns n bytes at off, fewer only at the end of the file. They are valid until the next call.
func (r *reader) bytesAt(off, n int64) ([]byte, error) {
	if off >= r.size {
		return nil, nil
	}
	n = min(n, r.size-off)

	buffered := off >= r.bufStart && off+n <= r.bufEnd
	if !buffered {
		if err := r.fill(off, n); err != nil {
			return nil, err
		}
		n = min(n, r.bufEnd-off)
	}

	from := off - r.bufStart
	return r.buf[from : from+n], nil
}

// fill replaces the buffer's content by at least n bytes at off, or fewer if the file ends before.
func (r *reader) fill(off, n int64) error {
	sequential := r.bufEnd > r.bufStart && off >= r.bufStart && off <= r.bufEnd
	if sequential {
		r.readAhead = min(2*r.readAhead, r.limits.ReadMost)
	} else {
		r.readAhead = r.limits.ReadLeast
	}

	want := min(max(n, r.readAhead), r.size-off)
	if int64(cap(r.buf)) < want {
		r.buf = make([]byte, want)
	}
	got, err := r.f.ReadAt(r.buf[:want], off)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("wal: read %s at %d: %w", r.name, off, err)
	}

	r.bufStart = off
	r.bufEnd = off + int64(got)
	return nil
}

// dropBuffers frees the reader's memory. The next read comes from the file.
func (r *reader) dropBuffers() {
	r.buf = nil
	r.bufStart = 0
	r.bufEnd = 0
	r.dir = nil
}

// readHeader takes the tag from the file's header. fault is the result of checkHeader, and err that of the read. If the
// header is corrupt, the tag of the first valid block counts.
func (r *reader) readHeader() (fault, err error) {
	header, err := r.bytesAt(0, headerSize)
	if err != nil {
		return nil, err
	}

	fault = checkHeader(header, r.seq)
	if fault == nil {
		r.wantTag = new(le.Uint64(header[headerTagAt:]))
	}
	return fault, nil
}

// frameAt returns the frame at off if there is a valid one, and leaves its directory in r.dir. The
// block must end before limit.
func (r *reader) frameAt(off, limit int64) (frame, bool, error) {
	limit = min(limit, r.size)
	head, err := r.bytesAt(off, frameSize)
	if err != nil {
		return frame{}, false, err
	}
	f, ok := parseFrame(head, limit-off)
	if !ok {
		return frame{}, false, nil
	}
	if r.wantTag != nil && f.tag != *r.wantTag {
		return frame{}, false, nil
	}

	// The checksum covers the frame and the directory.
	headLen := int64(frameSize) + int64(f.dirLen)
	head, err = r.bytesAt(off, headLen)
	if err != nil {
		return frame{}, false, err
	}
	if int64(len(head)) < headLen || !checkFrame(head, r.seq, off) {
		return frame{}, false, nil
	}

	if r.wantTag == nil {
		r.wantTag = new(f.tag)
	}
	r.dir = append(r.dir[:0], head[frameSize:]...)
	return f, true, nil
}

// blockAt reads and verifies the block at off. ok is false if there is no valid frame and
// directory. Records with a corrupt body are marked in the block. If skipEntries is set, the bodies of entries are
// neither read nor verified.
func (r *reader) blockAt(off, limit int64, skipEntries bool) (b *block, ok bool, err error) {
	f, ok, err := r.frameAt(off, limit)
	if err != nil || !ok {
		return nil, false, err
	}
	recs, err := parseDir(r.dir, f, nil)
	if err != nil {
		return nil, false, nil // A malformed directory makes the block invalid.
	}
	b = &block{frame: f, off: off, recs: recs, bad: make([]bool, len(recs)), body: make([][]byte, len(recs))}

	next := b.bodiesOff()
	for i := range recs {
		rec := &recs[i]
		bodyOff := next
		next += int64(rec.bodyLen)

		var into *[]byte
		if !rec.kind.hasEntryBody() {
			into = &b.body[i]
		} else if skipEntries {
			continue
		}

		crc, err := r.checksum(bodyOff, int64(rec.bodyLen), into)
		if err != nil {
			return nil, false, err
		}
		if crc != rec.bodyCRC {
			b.bad[i] = true
			b.anyBad = true
		}
	}
	return b, true, nil
}

// checksum returns the checksum of n bytes at off, or of fewer if the file ends before. It appends
// them to into if that is not nil.
func (r *reader) checksum(off, n int64, into *[]byte) (crc uint32, err error) {
	for n > 0 {
		data, err := r.bytesAt(off, min(n, r.limits.ReadMost))
		if err != nil {
			return 0, err
		}
		if len(data) == 0 {
			break
		}

		crc = crc32.Update(crc, castagnoli, data)
		if into != nil {
			*into = append(*into, data...)
		}
		off += int64(len(data))
		n -= int64(len(data))
	}
	return crc, nil
}

// nextFrame returns the first valid frame in [off, limit), and its offset.
func (r *reader) nextFrame(off, limit int64) (f frame, at int64, ok bool, err error) {
	for off = alignUp(off); off < min(limit, r.size); off += blockAlign {
		f, ok, err = r.frameAt(off, limit)
		if err != nil || ok {
			return f, off, ok, err
		}
	}
	return frame{}, 0, false, nil
}

// skipInvalid returns the offset of the first valid frame after the invalid block at off, or limit if there is none.
func (r *reader) skipInvalid(off, limit int64) (int64, error) {
	_, next, ok, err := r.nextFrame(off+blockAlign, limit)
	if err != nil {
		return 0, err
	}
	if !ok {
		return limit, nil
	}
	return next, nil
}

// maxDurable returns the largest durable position that the file's blocks state. Only the first call reads the file.
func (r *reader) maxDurable() (pos, error) {
	if r.statedKnown {
		return r.stated, nil
	}

	for off := int64(headerSize); ; {
		f, at, ok, err := r.nextFrame(off, r.size)
		if err != nil {
			return 0, err
		}
		if !ok {
			r.statedKnown = true
			return r.stated, nil
		}

		r.stated = max(r.stated, f.durable)
		off = at + blockAlign
	}
}
