package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// reader reads the blocks of one file. It has one window of the file in memory, which is larger
// than Limits.ReadMost only for a larger directory.
type reader struct {
	lim  *Limits
	f    vfs.File
	name string
	seq  uint32
	size int64
	// wantTag is the Options.Tag that the file's blocks must have. It is nil until a valid header or block has been
	// read.
	wantTag *uint64

	buf   []byte // the window
	start int64  // offset of the window in the file
	n     int    // size of the window
	dir   []byte // of the block read last
	ahead int64  // size of the next sequential read

	stated   pos // see maxDurable
	searched bool
}

// block is a block with a valid directory. Its records are valid until the reader reads another
// one.
type block struct {
	frame
	off    int64
	recs   []record
	bad    []bool   // the record's body does not match its checksum
	body   [][]byte // bodies of records that are not entries
	anyBad bool     // one of bad is true
}

// end returns where the next block begins.
func (b *block) end() int64 { return b.off + alignUp(int64(b.blockLen)) }

// at returns n bytes at off, fewer only at the end of the file. They are valid until the next call.
func (r *reader) at(off, n int64) ([]byte, error) {
	if off >= r.size {
		return nil, nil
	}
	n = min(n, r.size-off)
	if off < r.start || off+n > r.start+int64(r.n) {
		if end := r.start + int64(r.n); off >= r.start && off <= end && r.n > 0 {
			r.ahead = min(2*r.ahead, r.lim.ReadMost)
		} else {
			r.ahead = r.lim.ReadLeast
		}
		want := min(max(n, r.ahead), r.size-off)
		if int64(cap(r.buf)) < want {
			r.buf = make([]byte, want)
		}
		got, err := r.f.ReadAt(r.buf[:want], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("wal: read %s at %d: %w", r.name, off, err)
		}
		r.start, r.n = off, got
		n = min(n, int64(got))
	}
	from := off - r.start
	return r.buf[from : from+n], nil
}

// drop frees the reader's memory.
func (r *reader) drop() { r.buf, r.start, r.n, r.dir = nil, 0, 0, nil }

// readHeader takes the tag from the file's header. fault is the result of checkHeader. If the
// header is corrupt, the tag of the first valid block counts.
func (r *reader) readHeader() (fault, err error) {
	head, err := r.at(0, headerSize)
	if err != nil {
		return nil, err
	}
	if fault = checkHeader(head, r.seq); fault == nil {
		r.wantTag = new(le.Uint64(head[headerTagAt:]))
	}
	return fault, nil
}

// frameAt returns the frame at off if there is a valid one, and leaves its directory in r.dir. The
// block must end before limit.
func (r *reader) frameAt(off, limit int64) (frame, bool, error) {
	limit = min(limit, r.size)
	head, err := r.at(off, frameSize)
	if err != nil {
		return frame{}, false, err
	}
	f, ok := parseFrame(head, limit-off)
	if !ok || r.wantTag != nil && f.tag != *r.wantTag {
		return frame{}, false, nil
	}
	n := int64(frameSize) + int64(f.dirLen)
	if head, err = r.at(off, n); err != nil || int64(len(head)) < n {
		return frame{}, false, err
	}
	if !checkFrame(head, r.seq, off) {
		return frame{}, false, nil
	}
	if r.wantTag == nil {
		r.wantTag = new(f.tag)
	}
	r.dir = append(r.dir[:0], head[frameSize:]...)
	return f, true, nil
}

// blockAt reads and verifies the block at off. ok is false if there is no valid frame and
// directory. Damaged bodies of records are marked in the block. The bodies of entries are not read
// if lazy is set.
func (r *reader) blockAt(off, limit int64, lazy bool) (b *block, ok bool, err error) {
	f, ok, err := r.frameAt(off, limit)
	if err != nil || !ok {
		return nil, false, err
	}
	b = &block{frame: f, off: off}
	if b.recs, err = parseDir(r.dir, f, nil); err != nil {
		return nil, false, nil
	}
	b.bad = make([]bool, len(b.recs))
	b.body = make([][]byte, len(b.recs))
	at := off + frameSize + int64(f.dirLen)
	for i := range b.recs {
		rec := &b.recs[i]
		keep := rec.kind != KindEntry && rec.kind != KindFullEntry
		if lazy && !keep {
			at += int64(rec.bodyLen)
			continue
		}
		var into *[]byte
		if keep {
			into = &b.body[i]
		}
		crc, err := r.checksum(at, int64(rec.bodyLen), into)
		if err != nil {
			return nil, false, err
		}
		if crc != rec.bodyCRC {
			b.bad[i], b.anyBad = true, true
		}
		at += int64(rec.bodyLen)
	}
	return b, true, nil
}

// checksum returns the checksum of n bytes at off, or of fewer if the file ends before. It appends
// them to into if that is not nil.
func (r *reader) checksum(off, n int64, into *[]byte) (crc uint32, err error) {
	for n > 0 {
		p, err := r.at(off, min(n, r.lim.ReadMost))
		if err != nil {
			return 0, err
		}
		if len(p) == 0 {
			break
		}
		crc = crc32.Update(crc, castagnoli, p)
		if into != nil {
			*into = append(*into, p...)
		}
		off += int64(len(p))
		n -= int64(len(p))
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

// maxDurable returns the largest durable position that the file's blocks state. It reads the file
// once.
func (r *reader) maxDurable() (pos, error) {
	for off := int64(headerSize); !r.searched; {
		f, at, ok, err := r.nextFrame(off, r.size)
		if err != nil {
			return 0, err
		}
		r.stated, r.searched = max(r.stated, f.durable), !ok
		off = at + blockAlign
	}
	return r.stated, nil
}
