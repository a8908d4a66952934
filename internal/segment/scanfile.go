package segment

import (
	"fmt"
	"math"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// ScanFunc receives the result of ScanFile at a position: the batch b with the header h or, if bad
// is not nil, damage.
type ScanFunc func(h record.Header, b []byte, pos int64, bad *DamageError) error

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
	next := base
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
		pos += int64(h.Size())
	}
	return nil
}

// endsExtent reports whether the file has the zeros at pos that separate an unfinished extent from
// the old records of a reused file.
func endsExtent(file vfs.File, pos int64) bool {
	var b, zeros [record.BatchOverhead]byte
	n, _ := file.ReadAt(b[:], pos)
	return n == len(b) && b == zeros
}
