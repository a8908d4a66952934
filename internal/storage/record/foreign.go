package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// AppendFillers appends empty batches that occupy the offsets [from, to), and have no producer or timestamp. They keep
// a log continuous where the source cluster's log has a gap. Each batch occupies up to 2³¹-1 offsets.
func AppendFillers(dst []byte, from, to int64, leaderEpoch int32) []byte {
	for ; from < to; from += math.MaxInt32 {
		b := bytes.Repeat([]byte{0xff}, BatchOverhead)
		SetHeader(b, Header{BaseOffset: from, LeaderEpoch: leaderEpoch, Magic: MagicV2})
		putHeader(b, Header{BaseTimestamp: NoTimestamp, MaxTimestamp: NoTimestamp})
		binary.BigEndian.PutUint32(b[posLength:], BatchOverhead-LogOverhead)
		binary.BigEndian.PutUint32(b[posLastOffsetDelta:], uint32(min(to-from, math.MaxInt32)-1))
		setCRC(b)
		dst = append(dst, b...)
	}
	return dst
}

// IsFiller reports whether the batch is like those of AppendFillers.
func (h Header) IsFiller() bool {
	return h.Count == 0 && h.ProducerID == NoProducerID && h.MaxTimestamp == NoTimestamp
}

// InspectForeign checks the records of a batch from another cluster's log, whose header Check has
// returned. Compaction may have removed some. A wrong largest timestamp is corrected in b. Errors
// are those of Inspect.
func InspectForeign(b []byte, h Header) error {
	if !h.Codec().Valid() || (h.IsTransactional() || h.IsControl()) && h.ProducerID < 0 {
		return fmt.Errorf("%w: attributes %#x with producer %d", ErrInvalid, h.Attributes, h.ProducerID)
	}
	found, err := Inspect(b, MaxInflated, &Rules{Earliest: math.MinInt64, Latest: math.MaxInt64})
	if err == nil && found.Scattered {
		last := int32(-1)
		err = Records(b, MaxInflated, func(r Record) error {
			if r.OffsetDelta <= last || r.OffsetDelta > h.LastOffsetDelta {
				return fmt.Errorf("%w: the offsets of its records are out of order", ErrInvalid)
			}
			last = r.OffsetDelta
			return nil
		})
	}
	if err == nil && h.TimestampType() == CreateTime && h.MaxTimestamp != found.MaxTimestamp {
		h.MaxTimestamp = found.MaxTimestamp
		putHeader(b, h)
		setCRC(b)
	}
	return err
}

// ParseForeignMarker is ParseMarker for a marker that Kafka may have written. The caller sets
// Number, First and Stable.
func ParseForeignMarker(batch []byte) (Marker, error) {
	m, err := ParseMarker(batch)
	if errors.Is(err, errForeignMarker) {
		err = nil
	}
	return m, err
}

var errForeignMarker = fmt.Errorf("%w: a transaction marker without the %s header", ErrInvalid, markerHeader)
