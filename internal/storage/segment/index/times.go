package index

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// PlausibleSpread is how far, in ms, a header's largest timestamp may lie above that of the first
// record without the records being read.
const PlausibleSpread = int64(time.Hour / time.Millisecond)

// Believable reports whether a batch's largest timestamp can be taken from its header:
//
//   - At or above the offset uncheckedBelow, a leader has compared the headers with the records. A
//     header is believed unless it contradicts itself.
//   - Below it, that comparison may not have been made. A header is believed only if the batch has
//     one record, and both timestamps in the header are equal.
func Believable(h record.Header, uncheckedBelow int64) bool {
	if h.Count == 0 || h.IsControl() || h.TimestampType() == record.LogAppendTime {
		return true
	}
	if _, hasHorizon := h.DeleteHorizon(); hasHorizon {
		// Compaction has read the records, and has replaced the first timestamp with the delete horizon.
		return h.MaxTimestamp >= 0
	}
	if h.BaseOffset < uncheckedBelow {
		return h.Count == 1 && h.MaxTimestamp == h.BaseTimestamp
	}
	if h.MaxTimestamp < 0 {
		return h.BaseTimestamp < 0
	}
	return h.MaxTimestamp >= h.BaseTimestamp && h.MaxTimestamp-PlausibleSpread <= h.BaseTimestamp
}

// HeaderTime estimates the timestamp of a batch's records from its header alone.
func HeaderTime(h record.Header) int64 {
	if _, hasHorizon := h.DeleteHorizon(); hasHorizon || Believable(h, 0) || h.BaseTimestamp < 0 {
		return max(h.MaxTimestamp, record.NoTimestamp)
	}
	return h.BaseTimestamp
}

// RecordsTime reads the records of a batch and returns their largest timestamp, NoTimestamp if
// there are none. An error means that not all records can be read; HeaderTime then counts for the
// others.
func RecordsTime(h record.Header, b []byte) (maxTs int64, err error) {
	maxTs = record.NoTimestamp
	err = record.Records(b, record.MaxInflated, func(r record.Record) error {
		maxTs = max(maxTs, r.Timestamp)
		return nil
	})
	if err != nil {
		maxTs = max(maxTs, HeaderTime(h))
	}
	return maxTs, err
}

// Newest returns the largest timestamp of an intact batch. doubtful says that its leader may not
// have compared the header with the records. The error is that of RecordsTime: the timestamp counts
// nevertheless.
func Newest(h record.Header, batch []byte, doubtful bool) (int64, error) {
	uncheckedBelow := int64(0)
	if doubtful {
		uncheckedBelow = math.MaxInt64
	}
	if Believable(h, uncheckedBelow) {
		return h.MaxTimestamp, nil
	}
	return RecordsTime(h, batch)
}

// EachTime calls visit with the offset and the timestamp of a batch's records from an offset on. An
// error means that not all records can be read; HeaderTime then counts for the first of the others.
func EachTime(h record.Header, b []byte, from int64, visit func(offset, ts int64)) error {
	next := h.BaseOffset
	err := record.Records(b, record.MaxInflated, func(r record.Record) error {
		offset := h.BaseOffset + int64(r.OffsetDelta)
		next = offset + 1
		if next > from {
			visit(offset, r.Timestamp)
		}
		return nil
	})
	if err != nil && h.LastOffset() >= from {
		firstUnread := min(next, h.LastOffset())
		visit(max(firstUnread, from), HeaderTime(h))
	}
	return err
}
