package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// ScanFunc receives the result of ScanFile at a position: the batch b with the header h or, if bad
// is not nil, damage. Damage has a batch too if only that batch's offset has changed.
type ScanFunc func(h record.Header, b []byte, pos int64, bad *DamageError) error

// NeverFlushed tells ScanFile that no byte of the file is known to be the log's own.
const NeverFlushed = -1

// EverFlushed reports whether a log's directory has one of the files that the first flush writes.
func EverFlushed(fsys vfs.FS, dir string) bool {
	_, point := fsys.Stat(filepath.Join(dir, pointFile))
	_, epochs := fsys.Stat(filepath.Join(dir, epochFile))
	return !errors.Is(point, errNotExist) || !errors.Is(epochs, errNotExist)
}

// ScanFile reads one segment file, batch by batch. It calls fn for each sound batch, and with bad
// for each damaged place; then the next batch is the first sound one behind that. Batches are valid
// until fn returns. An error of fn ends the scan.
//
// end is the offset at which the next segment begins, -1 if unknown. Below holes batches may be
// missing between others. Everything below flushed is known to have been on disk. check may be nil.
func ScanFile(fsys vfs.FS, name string, end, holes, flushed int64, check func(record.Header) error, fn ScanFunc) (err error) {
	base, ok := parseBatchFile(filepath.Base(name))
	if !ok {
		return fmt.Errorf("%s is not named like a segment's .log file, or a compacted one's .swap or .log.cleaned", name)
	}
	file, err := fsys.Open(name)
	if err != nil {
		return ioErr("open", name, err)
	}
	defer func() { _ = file.Close() }() // read only
	size, err := file.Size()
	if err != nil {
		return ioErr("stat", name, err)
	}
	var at checkpoints
	if err := at.readPoint(fsys, filepath.Dir(name)); err != nil {
		return err
	}
	// Only flushed bytes are searched behind damage. After them a reused file may have another
	// log's records (flushWork.syncPoint).
	searched := size
	switch {
	case flushed == NeverFlushed:
		searched = 0
	case !at.hasPoint():
	case at.point.base == base && at.point.offset >= flushed:
		searched = min(size, at.point.pos)
	case at.point.base < base && flushed <= base:
		searched = 0
	}
	w := &window{r: aroundBadPages{file}, keep: true}
	defer w.done()
	// The reader accepts any gap, because fn also gets the batch behind one. The loop reports gaps
	// that are damage.
	f := &batchFile{name: name, r: w, ahead: true, base: base, size: size, end: end, holes: math.MaxInt64, check: check}
	var buf []byte
	var read tally
	next, least := base, base // least is next, but keeps its value behind damage
	for pos := int64(0); pos < size; {
		h, b, grown, err := f.batch(pos, next, buf)
		buf = grown
		if d := damageOf(err); d != nil {
			raw := *f
			raw.r = file
			if _, _, _, err := raw.batch(pos, next, buf); badPage(err) {
				d = &DamageError{File: name, Offset: pos, Reason: unreadablePage, Err: err}
			}
			if err := fn(record.Header{}, nil, pos, d); err != nil {
				return err
			}
			if !at.hasPoint() && pos > 0 && next >= flushed && endsExtent(file, pos) {
				return nil
			}
			if behind, ok := continuesBehind(f, pos, next); ok {
				pos, next = behind, -1
				continue
			}
			f.size = max(pos, searched)
			_, at, _, ok, err := f.resync(pos, max(next, base), nil)
			if err != nil || !ok {
				return err
			}
			f.size, pos, next = size, at, -1
			continue
		}
		if err != nil {
			return err
		}
		// Behind the recovery point a torn batch may have lost only its offset.
		read.add(h)
		confirmed := at.hasPoint() && at.point.base == base && at.point.tally == read
		if !confirmed && offsetRaised(f, h, pos, least) {
			reason := fmt.Sprintf("batch begins at offset %d, above the next batch", h.BaseOffset)
			if err := fn(h, b, pos, &DamageError{File: name, Offset: pos, Reason: reason}); err != nil {
				return err
			}
			pos, next = pos+int64(h.Size()), -1
			continue
		}
		if next >= 0 && !mayFollow(h.BaseOffset, next, holes) {
			reason := fmt.Sprintf("batch begins at offset %d, expected %d", h.BaseOffset, next)
			if err := fn(record.Header{}, nil, pos, &DamageError{File: name, Offset: pos, Reason: reason}); err != nil {
				return err
			}
		}
		if err := fn(h, b, pos, nil); err != nil {
			return err
		}
		next = h.LastOffset() + 1
		pos, least = pos+int64(h.Size()), next
	}
	return nil
}

// continuesBehind returns the position behind the damaged batch at pos, which should begin at the
// offset next, if a sound batch there continues its offsets. One field of the header may be wrong.
// The others vouch for the place, so this is safe in the unflushed part of a file too.
func continuesBehind(f *batchFile, pos, next int64) (behind int64, ok bool) {
	var b [record.BatchOverhead]byte
	if next < 0 || f.read(b[:], pos) != nil {
		return 0, false
	}
	h, _ := record.ParseHeader(b[:]) // b is long enough
	continues := func(at int64) bool {
		follower, _, _, err := f.batch(at, -1, nil)
		n := follower.BaseOffset - next
		return err == nil && n > 0 && (n == int64(h.LastOffsetDelta)+1 || n == int64(h.Count))
	}
	if behind = pos + int64(h.Size()); h.Size() >= len(b) && continues(behind) {
		return behind, true
	}
	if h.BaseOffset != next {
		return 0, false
	}
	behind, ok = endByCRC(f, h, pos)
	return behind, ok && continues(behind)
}

// endByCRC finds the end of the batch at pos without its length: the first place where the CRC
// matches and the next offset follows.
func endByCRC(f *batchFile, h record.Header, pos int64) (end int64, ok bool) {
	offset := binary.BigEndian.AppendUint64(nil, uint64(h.LastOffset()+1))
	buf := make([]byte, walkChunk)
	var crc uint32
	for end = pos + crcFrom; f.size-end >= record.BatchOverhead; {
		b := buf[:min(int64(len(buf)), f.size-end)]
		if f.read(b, end) != nil {
			break
		}
		if crc == h.CRC && bytes.HasPrefix(b, offset) {
			return end, true
		}
		n := len(b) - len(offset)
		if i := bytes.Index(b[1:], offset); i >= 0 {
			n = i + 1
		}
		crc, end = crc32.Update(crc, castagnoli, b[:n]), end+int64(n)
	}
	return 0, false
}

// crcFrom is the position in a batch from which the CRC covers it.
const crcFrom = 21

// header returns the header at pos, if there is a plausible one.
func (f *batchFile) header(pos int64) (h record.Header, ok bool) {
	var b [record.BatchOverhead]byte
	if f.size-pos < record.BatchOverhead || f.read(b[:], pos) != nil {
		return h, false
	}
	h, err := record.CheckHeader(b[:])
	return h, err == nil
}

// offsetRaised reports whether the batch at pos overlaps the one behind it or lies above it,
// although it would fit between the offset least and that batch. The CRC does not cover the offset.
// A scan that believed it would skip all sound batches below it.
func offsetRaised(f *batchFile, h record.Header, pos, least int64) bool {
	if h.BaseOffset <= least {
		return false
	}
	follower, ok := f.header(pos + int64(h.Size()))
	return ok && follower.BaseOffset <= h.LastOffset() && follower.BaseOffset > least+int64(h.LastOffsetDelta)
}

// endsExtent reports whether the file has the zeros at pos that separate an unfinished extent from
// the old records of a reused file.
func endsExtent(file io.ReaderAt, pos int64) bool {
	var b, zeros [record.BatchOverhead]byte
	n, _ := file.ReadAt(b[:], pos)
	return n == len(b) && b == zeros
}
