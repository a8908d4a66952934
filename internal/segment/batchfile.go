package segment

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/chronik-go/chronik/internal/record"
)

// batchFile reads a segment's file batch by batch, and finds the next sound batch behind damage.
// Recovery, the scrubber and the offline tools use it.
type batchFile struct {
	name  string
	r     io.ReaderAt
	base  int64 // of the segment
	size  int64 // bytes that belong to the segment
	end   int64 // every batch must end before this offset; -1 if the segment's end is unknown
	holes int64 // below this offset batches may be missing between others
	// ahead: r reads ahead, so that small reads are cheap. Then a batch's header is read first, and
	// no more bytes than the batch has.
	ahead bool
	// resyncLimit is the highest offset at which a batch behind damage may begin; 0 allows any. The
	// CRC does not cover a batch's offset, so that a damaged one could otherwise be taken for the
	// place where the log continues.
	resyncLimit int64
	// check makes further checks of a batch that is sound in itself; may be nil.
	check func(record.Header) error
}

// batch reads the batch at pos and checks it, CRC included. The batch must begin at the offset
// next, or with -1 at any offset from base on. buf is used if it is large enough, and returned,
// perhaps grown. The batch is valid until the next call with the same buf.
func (f *batchFile) batch(pos, next int64, buf []byte) (h record.Header, b, grown []byte, err error) {
	if f.size-pos < record.BatchOverhead {
		return h, nil, buf, f.bad(pos, fmt.Sprintf("%d bytes are no batch", f.size-pos), nil)
	}
	if len(buf) < record.BatchOverhead {
		buf = make([]byte, min(walkChunk, f.size)) // a scrub may meet thousands of small files
	}
	want := min(int64(len(buf)), f.size-pos)
	if f.ahead {
		want = record.BatchOverhead
	}
	if want, err = f.readAhead(buf[:want], pos); err != nil {
		return h, nil, buf, err
	}
	if h, err = record.CheckHeader(buf[:want]); err != nil {
		return h, nil, buf, f.bad(pos, "bad batch header", err)
	}
	if err := f.place(h, pos, next); err != nil {
		return h, nil, buf, err
	}
	if n := h.Size(); n > int(want) {
		if n > len(buf) {
			buf = append(make([]byte, 0, n), buf[:want]...)[:n]
		}
		if err := f.read(buf[want:n], pos+want); err != nil {
			return h, nil, buf, err
		}
	}
	b = buf[:h.Size()]
	if _, err := record.Check(b); err != nil {
		return h, nil, buf, f.bad(pos, "batch", err)
	}
	if f.check != nil {
		if err := f.check(h); err != nil {
			return h, nil, buf, f.bad(pos, "batch", err)
		}
	}
	return h, b, buf, nil
}

// place checks that a batch fits into the segment, and begins at the offset next.
func (f *batchFile) place(h record.Header, pos, next int64) error {
	if reason := misplaced(h, f.base, pos, f.size, next, f.holes); reason != "" {
		return f.bad(pos, reason, nil)
	}
	if f.end >= 0 && h.LastOffset() >= f.end {
		return f.bad(pos, fmt.Sprintf("batch ends at offset %d, the segment at %d", h.LastOffset(), f.end-1), nil)
	}
	return nil
}

func (f *batchFile) bad(pos int64, reason string, err error) error {
	return &DamageError{File: f.name, Offset: pos, Reason: reason, Err: err}
}

// read fills b. It returns a *DamageError if the file is too short, and an *IOError if the read
// fails.
func (f *batchFile) read(b []byte, pos int64) error {
	n, err := f.r.ReadAt(b, pos)
	switch {
	case n == len(b):
		return nil
	case err == nil || fileEnded(err):
		return f.bad(pos+int64(n), "file is shorter than it was", err)
	}
	return ioErr("read", f.name, err)
}

// readAhead is read, but a header is enough if the file was cut. It returns the bytes read.
func (f *batchFile) readAhead(b []byte, pos int64) (int64, error) {
	err := f.read(b, pos)
	if fileEnded(err) {
		if n := damageOf(err).Offset - pos; n >= record.BatchOverhead {
			return n, nil
		}
	}
	return int64(len(b)), err
}

// resync finds the first sound batch behind damage at pos: one whose CRC matches and whose offset
// is not below next. If the header at pos can be read, it tries the place behind that batch first,
// because then only records may be damaged. Otherwise it tries every byte (see continuation).
//
// at is the batch's position, and n how many bytes were searched. ok is false if there is none in
// the file.
func (f *batchFile) resync(pos, next int64, buf []byte) (h record.Header, at, n int64, ok bool, err error) {
	sound := func(p int64) (bool, error) {
		var e error
		h, _, buf, e = f.batch(p, -1, buf)
		if e != nil && damageOf(e) == nil {
			return false, e
		}
		return e == nil && f.mayContinue(h, next) && !f.partlyZeroed(h, p), nil
	}
	var head [record.BatchOverhead]byte
	if f.size-pos >= record.BatchOverhead && f.read(head[:], pos) == nil {
		if d, err := record.CheckHeader(head[:]); err == nil && int64(d.Size()) < f.size-pos {
			if ok, err := sound(pos + int64(d.Size())); ok || err != nil {
				return h, pos + int64(d.Size()), int64(d.Size()), ok, err
			}
		}
	}
	found := continuation{at: -1}
	window := make([]byte, max(0, min(scanChunk+record.BatchOverhead, f.size-pos)))
	for from := pos + 1; f.size-from >= record.BatchOverhead && !found.settled(f, from); {
		w := window[:min(int64(len(window)), f.size-from)]
		got, err := f.readAhead(w, from)
		if w = w[:got]; damageOf(err) != nil {
			break // the file ends here
		} else if err != nil {
			return h, 0, 0, false, err
		}
		i := 0
		for ; i+record.BatchOverhead <= len(w); i++ {
			if w[i+magicAt] != record.MagicV2 { // cheaper than the error that CheckHeader returns for almost every byte
				continue
			}
			p := from + int64(i)
			if found.settled(f, p) {
				break
			}
			c, err := record.CheckHeader(w[i:])
			if err != nil || !f.mayContinue(c, next) || f.place(c, p, -1) != nil {
				continue
			}
			if ok, err := sound(p); err != nil {
				return h, 0, 0, false, err
			} else if ok {
				found.add(c, p, f.holes)
				i += c.Size() - 1
			}
		}
		from += int64(i)
	}
	if found.at < 0 {
		return h, 0, f.size - pos, false, nil
	}
	return found.first, found.at, found.at - pos, true, nil
}

// firstLost returns where damage at pos begins, when the batches before it end at the offset next.
// Among gaps, a sound batch below next may follow one whose offset was raised. Then next may lie in
// a gap, and the damage begins with that sound batch.
func (f *batchFile) firstLost(pos, next int64) int64 {
	if f.base < f.holes {
		if h, _, _, err := f.batch(pos, -1, nil); err == nil {
			return min(next, h.BaseOffset)
		}
	}
	return next
}

// continuation is the place where a search believes that the log continues behind damage. The
// records of the damaged batch may hold batches of another log, with valid CRCs. Other bytes follow
// such batches, and then the log's own batches. So a later batch that claims the same offsets, or
// lower ones, is preferred.
type continuation struct {
	first     record.Header
	at        int64 // of first; -1 until a batch is found
	end, next int64 // position and offset behind the batches that follow first without other bytes
	seen      int64 // position behind the last batch that was added
	stop      bool  // a changed offset was found, so that later batches prove nothing
}

// add takes the next sound batch of the file, which is at pos.
func (c *continuation) add(h record.Header, pos, holes int64) {
	behind := pos + int64(h.Size())
	switch {
	case c.at < 0 || pos > c.seen && h.BaseOffset < c.next:
		c.first, c.at, c.end, c.next = h, pos, behind, h.LastOffset()+1
	case pos == c.end:
		c.stop = !mayFollow(h.BaseOffset, c.next, holes)
		c.end, c.next = behind, h.LastOffset()+1
	}
	c.seen = behind
}

// settled reports whether the search need not look at the bytes from pos on. It looks scanChunk
// bytes ahead, about the default limit of a batch, and never behind the flushed batches.
func (c *continuation) settled(f *batchFile, pos int64) bool {
	last := f.end >= 0 && c.next >= f.end || f.resyncLimit > 0 && c.next >= f.resyncLimit
	return c.at >= 0 && (c.stop || last || pos-c.at > scanChunk)
}

// next returns the first batch from pos on that is sound and whose offset can be right, when the
// batches before pos end at the offset after. The CRC does not cover a batch's offset. So an offset
// that leaves a gap counts only if damage or compaction explains the gap and the batch behind does
// not contradict it. at is the batch's position. ok is false if there is none in the file. buf is
// as in batch.
func (f *batchFile) next(pos, after int64, buf []byte) (h record.Header, at int64, grown []byte, ok bool, err error) {
	h, _, buf, err = f.batch(pos, -1, buf)
	if err != nil && damageOf(err) == nil {
		return h, pos, buf, false, err
	}
	at, ok = pos, err == nil
	for {
		least := f.leastOffset(h, pos, at, after)
		right := ok && h.BaseOffset == least
		if ok && h.BaseOffset > least && (at > pos || mayFollow(h.BaseOffset, after, f.holes)) {
			if right, err = f.uncontradicted(h, at); err != nil {
				return h, at, buf, false, err
			}
			right = right && (at == pos || !offsetRaised(f, h, at, least))
		}
		if right {
			return h, at, buf, true, nil
		}
		if h, at, _, ok, err = f.resync(at, after, buf); err != nil || !ok {
			return h, at, buf, false, err
		}
	}
}

// resume is resync, but skips a batch whose offset the headers beside it refute. Those of batches
// with damaged records count too.
func (f *batchFile) resume(pos, next int64) (h record.Header, at, n int64, ok bool, err error) {
	for at = pos; ; {
		var searched int64
		h, at, searched, ok, err = f.resync(at, next, nil)
		if n += searched; err != nil || !ok {
			return h, at, n, false, err
		}
		switch least := f.leastOffset(h, pos, at, next); {
		case h.BaseOffset < least:
		case !offsetRaised(f, h, at, least):
			return h, at, n, true, nil
		case h.BaseOffset <= f.holes: // the next batch may have been lowered instead: skip both
			at += int64(h.Size())
		}
	}
}

// leastOffset is claimedBefore for the sound batch h at the position at. A garbled or stale sector
// changes many fields of a header. So a claim counts against h only if h would fit behind it.
func (f *batchFile) leastOffset(h record.Header, pos, at, after int64) int64 {
	least := f.claimedBefore(pos, at, after)
	if h.BaseOffset >= least || least == after {
		return least
	}
	end := f.nextOffset(h, at)
	if end >= 0 && least >= end-int64(h.LastOffsetDelta) || f.resyncLimit > 0 && least > f.resyncLimit {
		return after
	}
	return least
}

// nextOffset returns the offset of the batch behind h, which is at the position at, or else f.end.
func (f *batchFile) nextOffset(h record.Header, at int64) int64 {
	end := f.end
	if follower, ok := f.header(at + int64(h.Size())); ok && follower.BaseOffset > h.LastOffset() && (end < 0 || follower.BaseOffset < end) {
		end = follower.BaseOffset
	}
	return end
}

// sectorBytes is the smallest unit that a disk loses.
const sectorBytes = 512

// partlyZeroed reports whether a zeroed sector may end within the offset of the sound batch h at
// pos: zeros precede the batch, and it would also fit if a leading zero byte of its offset were 1.
// Behind a lowered offset, the lost batches would pass for a gap of compaction.
func (f *batchFile) partlyZeroed(h record.Header, pos int64) bool {
	end := f.nextOffset(h, pos)
	if end < 0 {
		end = f.resyncLimit
	}
	keptBytes := (bits.Len64(uint64(h.BaseOffset)) + 7) / 8
	if room := end - h.LastOffset() - 1; room>>(8*keptBytes) <= 0 {
		return false
	}
	var before, zeros [sectorBytes - 8]byte
	n := min(pos, int64(len(before)))
	return f.read(before[:n], pos-n) == nil && before == zeros
}

// claimedBefore returns the lowest offset that can follow the refused batches in the bytes
// [pos, end), if their headers continue from the offset after. Otherwise it returns after. No
// single changed field makes the result too high.
func (f *batchFile) claimedBefore(pos, end, after int64) int64 {
	next := after
	for pos < end {
		h, ok := f.header(pos)
		if !ok || pos+int64(h.Size()) > end || !mayFollow(h.BaseOffset, next, f.holes) {
			return after
		}
		if h.BaseOffset > next && f.failsCRC(pos) { // otherwise it was refused for its offset
			next = h.BaseOffset
		}
		next += int64(h.Count) // CheckHeader has compared it with the number of offsets
		pos += int64(h.Size())
	}
	return next
}

// failsCRC reports whether the batch at pos would be damaged at any offset.
func (f *batchFile) failsCRC(pos int64) bool {
	anywhere := batchFile{r: f.r, ahead: f.ahead, size: f.size, end: -1}
	_, _, _, err := anywhere.batch(pos, -1, nil)
	return damageOf(err) != nil
}

// endByCRC returns the position of the first sound batch behind the header h at pos, or the file's
// size. ok says that h's CRC matches the bytes up to there.
func (f *batchFile) endByCRC(h record.Header, pos int64) (end int64, ok bool) {
	_, end, _, ok, err := f.resync(pos, 0, nil)
	if err != nil {
		return 0, false
	}
	if !ok {
		end = f.size
	}
	crc, from := crc32.New(castagnoli), pos+crcFrom
	_, err = io.CopyN(crc, io.NewSectionReader(f.r, from, f.size), end-from)
	return end, err == nil && crc.Sum32() == h.CRC
}

// hidesBatches reports whether the CRC of the batch at pos proves that its length was raised.
// Without that proof, a sound batch within its bytes may be the value of a record.
func (f *batchFile) hidesBatches(pos int64) bool {
	h, ok := f.header(pos)
	if !ok {
		return false
	}
	end, ok := f.endByCRC(h, pos)
	return ok && end < pos+int64(h.Size())
}

// uncontradicted reports whether the batch behind the one at pos, which has the header h, begins
// where the batch at pos ends, or is damaged or missing.
func (f *batchFile) uncontradicted(h record.Header, pos int64) (bool, error) {
	follower, _, _, err := f.batch(pos+int64(h.Size()), -1, nil)
	if damageOf(err) != nil {
		return true, nil
	}
	return err == nil && mayFollow(follower.BaseOffset, h.LastOffset()+1, f.holes), err
}

// mayContinue reports whether a batch behind damage may be where the log continues, when the batch
// at the damage should have had the offset next. Offset 0 follows nothing: a zeroed sector has
// ended in that header.
func (f *batchFile) mayContinue(h record.Header, next int64) bool {
	return h.BaseOffset >= max(next, 1) && (f.resyncLimit == 0 || h.BaseOffset <= f.resyncLimit)
}

// magicAt is the position of the format version in a batch.
const magicAt = 16

// batchFile returns a reader of the first size bytes of a segment's .log file.
func (l *Log) batchFile(s *segment, size, end int64) *batchFile {
	return &batchFile{name: s.log.Path(), r: &s.log, base: s.base, size: size, end: end, holes: l.CleanPoint().Holes}
}

// lenient makes f take a page that can't be read for damaged batches, and returns f.
func (f *batchFile) lenient() *batchFile {
	f.r = aroundBadPages{f.r}
	return f
}

// split is where a segment's batches below an offset end, and where the others begin.
type split struct {
	pos, next  int64 // position and offset behind the last sound batch below the offset
	from, base int64 // position and offset of the first sound batch at or above it, or the segment's ends
}

// splitAt splits the file at an offset. The bytes between the two parts are damaged.
func (f *batchFile) splitAt(offset int64) (x split, err error) {
	size, end := f.size, f.end
	var buf []byte
	x = split{next: f.base, from: size, base: end}
	for at := int64(0); at < size; {
		h, pos, grown, sound, err := f.next(at, x.next, buf)
		if errors.Is(err, errNotExist) {
			return split{pos: size, next: end, from: size, base: end}, nil // the whole file is missing
		}
		if err != nil {
			return x, err
		}
		if !sound {
			break
		}
		if h.LastOffset() >= offset {
			x.from, x.base = pos, h.BaseOffset
			break
		}
		at, buf = pos+int64(h.Size()), grown
		x.pos, x.next = at, h.LastOffset()+1
	}
	return x, nil
}
