package segment

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// How the largest timestamp of a batch's records is found. Retention, lookups by time, the lags of
// compaction and the time indexes depend on it.
//
// A batch's header names a largest timestamp, but some producers write -1 there, a time below that
// of their records, or one far in the future. A leader of this release corrects the header from the
// records before it proposes a batch. Leaders of older releases did not, and stored batches never
// change. So this file judges whether a header can be believed, and reads the records if it can't.

// batchTimes finds the largest timestamps of one log's batches. It takes no lock of the log.
type batchTimes struct {
	uncheckedBelow atomic.Int64 // headers below this offset may differ from their records
	mixed          atomic.Bool  // see Log.SetMixed
	older          bool         // see Log.OlderRelease
	logger         *slog.Logger

	mu     sync.Mutex
	opaque map[int64]struct{} // base offsets of the unreadable batches that were logged
}

// maxTs returns the largest timestamp of the batch b: that of its header if it can be believed,
// otherwise that of its records.
func (t *batchTimes) maxTs(h record.Header, b []byte, uncheckedBelow int64) int64 {
	if seal.Believable(h, uncheckedBelow) {
		return h.MaxTimestamp
	}
	maxTs, err := seal.RecordsTime(h, b)
	if err != nil {
		t.noteOpaque(h, err)
	}
	return maxTs
}

// maxTsAt is maxTs for the batch at a position of a segment. Errors: *DamageError, *IOError.
func (t *batchTimes) maxTsAt(s *segment, h record.Header, pos int64) (int64, error) {
	uncheckedBelow := t.uncheckedBelow.Load()
	if seal.Believable(h, uncheckedBelow) {
		return h.MaxTimestamp, nil
	}
	b, err := s.batchAt(h, pos)
	if err != nil {
		return record.NoTimestamp, err
	}
	return t.maxTs(h, b, uncheckedBelow), nil
}

// maxTsAll returns the largest timestamp of each batch.
func (t *batchTimes) maxTsAll(batches []byte, uncheckedBelow int64) (maxTs []int64) {
	for len(batches) > 0 {
		h, _ := record.ParseHeader(batches) // checked before
		maxTs = append(maxTs, t.maxTs(h, batches[:h.Size()], uncheckedBelow))
		batches = batches[h.Size():]
	}
	return maxTs
}

// batchAt reads and checks the batch with the header h.
func (s *segment) batchAt(h record.Header, pos int64) ([]byte, error) {
	b := make([]byte, h.Size())
	if err := s.log.ReadFull(b, pos); err != nil {
		return nil, shortRead(&s.log, pos, err)
	}
	if _, err := record.Check(b); err != nil {
		return nil, &DamageError{File: s.log.Path(), Offset: pos, Reason: "batch", Err: err}
	}
	return b, nil
}

// crcCheck checks the batches whose headers a walk passes. It reads ahead. Call done at the end.
type crcCheck struct {
	window
	s   *segment
	buf []byte
}

func newCRCCheck(s *segment) *crcCheck {
	return &crcCheck{window: window{r: aroundBadPages{&s.log}, keep: true}, s: s}
}

// batch checks the batch with the header h at pos. Errors: *DamageError, *IOError.
func (c *crcCheck) batch(h record.Header, pos int64) (err error) {
	_, _, c.buf, err = c.upTo(pos+int64(h.Size())).batch(pos, -1, c.buf)
	return err
}

// upTo returns a reader of the segment's first size bytes.
func (c *crcCheck) upTo(size int64) *batchFile {
	return &batchFile{name: c.s.log.Path(), r: &c.window, ahead: true, base: c.s.base, size: size, end: -1}
}

// damagedTime returns the time that counts for a damaged batch of s: that of the file's last write,
// or the present if the file was removed.
func damagedTime(l *Log, s *segment) (int64, error) {
	info, err := l.files.fs.Stat(s.log.Path())
	if errors.Is(err, errNotExist) { // it was removed while open, and is still read
		return l.clk.Now().UnixMilli(), nil
	}
	return info.ModTime.UnixMilli(), ioErr("stat", s.log.Path(), err)
}

// maxOpaque bounds how many batches with unreadable records are logged.
const maxOpaque = 100

// noteOpaque logs, once for each batch, that its records can't be read although its CRC is right:
// the producer has sent them so.
func (t *batchTimes) noteOpaque(h record.Header, err error) {
	t.mu.Lock()
	_, known := t.opaque[h.BaseOffset]
	n := len(t.opaque)
	if !known && n <= maxOpaque {
		if t.opaque == nil {
			t.opaque = map[int64]struct{}{}
		}
		t.opaque[h.BaseOffset] = struct{}{}
	}
	t.mu.Unlock()
	switch {
	case known || n > maxOpaque:
	case n == maxOpaque:
		t.logger.Warn("more batches hold records that can't be read; no others will be logged", "offset", h.BaseOffset)
	default:
		t.logger.Warn("a batch holds records that can't be read, as its producer sent them; it is kept and served as it is",
			"offset", h.BaseOffset, "last", h.LastOffset(), "compression", h.Codec().String(), "reason", err)
	}
}
