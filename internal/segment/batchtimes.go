package segment

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/record"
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

// plausibleSpread is how far, in ms, a header's largest timestamp may lie above that of the first
// record without the records being read.
const plausibleSpread = int64(time.Hour / time.Millisecond)

// believable reports whether a batch's largest timestamp can be taken from its header:
//
//   - At or above the offset uncheckedBelow, a leader has compared the headers with the records. A
//     header is believed unless it contradicts itself.
//   - Below it, that comparison may not have been made. A header is believed only if the batch has
//     one record, and both timestamps in the header are equal.
func believable(h record.Header, uncheckedBelow int64) bool {
	if h.Count == 0 || h.IsControl() || h.TimestampType() == record.LogAppendTime {
		return true
	}
	if _, hasHorizon := h.DeleteHorizon(); hasHorizon {
		return h.MaxTimestamp >= 0 // compaction has read the records; it puts the horizon where the first one's timestamp was
	}
	if h.BaseOffset < uncheckedBelow {
		return h.Count == 1 && h.MaxTimestamp == h.BaseTimestamp
	}
	if h.MaxTimestamp < 0 {
		return h.BaseTimestamp < 0
	}
	return h.MaxTimestamp >= h.BaseTimestamp && h.MaxTimestamp-plausibleSpread <= h.BaseTimestamp
}

// headerTime returns about when a batch's records were made, as far as its header tells.
func headerTime(h record.Header) int64 {
	if _, hasHorizon := h.DeleteHorizon(); hasHorizon || believable(h, 0) || h.BaseTimestamp < 0 {
		return max(h.MaxTimestamp, record.NoTimestamp)
	}
	return h.BaseTimestamp
}

// recordsMaxTs reads the records of a batch and returns their largest timestamp, NoTimestamp if
// there are none. An error means that not all records can be read; headerTime then counts for the
// others.
func recordsMaxTs(h record.Header, b []byte) (maxTs int64, err error) {
	maxTs = record.NoTimestamp
	err = record.Records(b, maxRecordsBytes, func(r record.Record) error {
		maxTs = max(maxTs, r.Timestamp)
		return nil
	})
	if err != nil {
		maxTs = max(maxTs, headerTime(h))
	}
	return maxTs, err
}

// maxTs returns the largest timestamp of the batch b: that of its header if it can be believed,
// otherwise that of its records.
func (t *batchTimes) maxTs(h record.Header, b []byte, uncheckedBelow int64) int64 {
	if believable(h, uncheckedBelow) {
		return h.MaxTimestamp
	}
	maxTs, err := recordsMaxTs(h, b)
	if err != nil {
		t.noteOpaque(h, err)
	}
	return maxTs
}

// maxTsAt is maxTs for the batch at a position of a segment. Errors: *DamageError, *IOError.
func (t *batchTimes) maxTsAt(s *segment, h record.Header, pos int64) (int64, error) {
	uncheckedBelow := t.uncheckedBelow.Load()
	if believable(h, uncheckedBelow) {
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
	if err := s.log.readAt(b, pos); err != nil {
		return nil, shortRead(&s.log, pos, err)
	}
	if _, err := record.Check(b); err != nil {
		return nil, &DamageError{File: s.log.path(), Offset: pos, Reason: "batch", Err: err}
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
	return &crcCheck{window: window{r: aroundBadPages{slotReader{&s.log}}, keep: true}, s: s}
}

// batch checks the batch with the header h at pos. Errors: *DamageError, *IOError.
func (c *crcCheck) batch(h record.Header, pos int64) (err error) {
	_, _, c.buf, err = c.upTo(pos+int64(h.Size())).batch(pos, -1, c.buf)
	return err
}

// upTo returns a reader of the segment's first size bytes.
func (c *crcCheck) upTo(size int64) *batchFile {
	return &batchFile{name: c.s.log.path(), r: &c.window, ahead: true, base: c.s.base, size: size, end: -1}
}

// damagedTime returns the time that counts for a damaged batch of s: that of the file's last write,
// or the present if the file was removed.
func damagedTime(l *Log, s *segment) (int64, error) {
	info, err := l.files.fs.Stat(s.log.path())
	if errors.Is(err, errNotExist) { // it was removed while open, and is still read
		return l.clk.Now().UnixMilli(), nil
	}
	return info.ModTime.UnixMilli(), ioErr("stat", s.log.path(), err)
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
