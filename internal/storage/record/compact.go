package record

import (
	"encoding/binary"
)

// maxGrown is the size in bytes to which compaction lets a batch grow. A batch must fit into a
// message between nodes, and is built in memory. A delete horizon makes records longer, which at
// most doubles the largest batch. But a producer's zstd may have found repetitions that are too far
// apart for zstdWindow, and then all of the decompressed bytes would be written.
const maxGrown = 32 << 20

// Compaction decides which records of a batch stay.
type Compaction struct {
	// MaxBytes bounds how many bytes are decompressed, and the size of the result. Beyond it the error is ErrTooLarge.
	// The same error is returned if the batch would grow beyond 32 MiB.
	MaxBytes int
	// Keep reports whether the record at an offset stays. It is called once for each record, in
	// order.
	Keep func(offset int64, r Record) bool
	// Horizon is the delete horizon, in ms since 1970, for a batch that keeps tombstones or a
	// transaction's marker and has none yet. A negative one sets none.
	Horizon int64
	// Renew lets Horizon replace an earlier delete horizon too.
	Renew bool
}

// Compacted is the remainder of a batch after compaction.
type Compacted struct {
	// Batch is nil if no record stays, the batch itself if nothing changes, and otherwise a new
	// batch in new memory.
	Batch []byte
	// Tombstones is how many of the remaining records have a null value.
	Tombstones int
}

// Compact removes the records of a batch that do not stay. batch is one whole batch, and the caller
// has checked its CRC. It is not changed.
//
// The base offset, last offset, leader epoch, producer, sequence and codec stay the same, and so do
// the offsets of the remaining records. The largest timestamp becomes that of the remaining
// records. Compressed records are read twice, as a stream. Errors are ErrTooLarge, ErrCorrupt and
// ErrInvalid.
func Compact(batch []byte, c Compaction) (Compacted, error) {
	h, err := checkFrame(batch)
	if err != nil {
		return Compacted{}, err
	}
	var keep choices
	kept, tombstones, maxTs := 0, 0, NoTimestamp
	err = Records(batch, c.MaxBytes, func(r Record) error {
		ok := c.Keep(h.BaseOffset+int64(r.OffsetDelta), r)
		if keep.add(ok); ok {
			kept++
			maxTs = max(maxTs, r.Timestamp)
			if r.Value == nil {
				tombstones++
			}
		}
		return nil
	})
	if err != nil {
		return Compacted{}, err
	}
	horizon, hasHorizon := h.DeleteHorizon()
	setHorizon := (tombstones > 0 || h.IsControl()) && c.Horizon >= 0 && (!hasHorizon || c.Renew && horizon < c.Horizon)
	switch {
	case kept == 0:
		return Compacted{}, nil
	case kept == keep.n && !setHorizon:
		return Compacted{Batch: batch, Tombstones: tombstones}, nil
	}
	if setHorizon {
		h.BaseTimestamp = c.Horizon
		h.Attributes |= attrDeleteHorizon
	}
	if h.TimestampType() == CreateTime {
		h.MaxTimestamp = maxTs
	}
	h.Count = int32(kept)
	out, err := rewrite(batch, h, &keep, c.MaxBytes)
	return Compacted{Batch: out, Tombstones: tombstones}, err
}

// choices is a bitmap of the records of a batch that stay. It has one bit for each, because a batch
// of 1 MiB may have 20 million records.
type choices struct {
	bits []uint64
	n    int
}

func (c *choices) add(stays bool) {
	if c.n%64 == 0 {
		c.bits = append(c.bits, 0)
	}
	if stays {
		c.bits[c.n/64] |= 1 << (c.n % 64)
	}
	c.n++
}

func (c *choices) stays(i int) bool { return c.bits[i/64]>>(i%64)&1 != 0 }

// rewrite returns a batch with the header h and those records of batch that stay.
func rewrite(batch []byte, h Header, keep *choices, maxBytes int) ([]byte, error) {
	limit := min(BatchOverhead+maxBytes, max(maxGrown, len(batch)))
	out := &limitedBuffer{b: append(make([]byte, 0, len(batch)), batch[:BatchOverhead]...), limit: limit}
	w, release, err := compressor(h.Codec(), Levels{}, out)
	if err != nil {
		return nil, err
	}
	defer release()
	var rec, frame []byte
	i, left := 0, maxBytes
	err = Records(batch, maxBytes, func(r Record) error {
		if i++; !keep.stays(i - 1) {
			return nil
		}
		rec = appendRecord(rec[:0], r.Timestamp-h.BaseTimestamp, r.OffsetDelta, r.Key, r.Value, r.Headers)
		frame = append(binary.AppendVarint(frame[:0], int64(len(rec))), rec...)
		if left -= len(frame); left < 0 { // a delete horizon makes records longer
			return ErrTooLarge
		}
		_, err := w.Write(frame)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	putHeader(out.b, h)
	return seal(out.b)
}

// EmptyBatch returns a batch without records in place of b, which is one whole batch. It has the same offsets, leader
// epoch, producer and sequence. Kafka keeps a producer's last batch in this form, so that the sequence stays known
// although the records are removed (DefaultRecordBatch.writeEmptyHeader).
func EmptyBatch(b []byte) ([]byte, error) {
	h, err := checkFrame(b)
	if err != nil {
		return nil, err
	}
	out := append([]byte(nil), b[:BatchOverhead]...)
	h.Attributes &^= attrCodec | attrDeleteHorizon
	h.BaseTimestamp, h.Count = NoTimestamp, 0
	putHeader(out, h)
	return seal(out)
}

// putHeader writes the fields of h that compaction changes, apart from length and CRC, to the
// header of b.
func putHeader(b []byte, h Header) {
	be := binary.BigEndian
	be.PutUint16(b[posAttributes:], uint16(h.Attributes))
	be.PutUint64(b[posBaseTimestamp:], uint64(h.BaseTimestamp))
	be.PutUint64(b[posMaxTimestamp:], uint64(h.MaxTimestamp))
	be.PutUint32(b[posCount:], uint32(h.Count))
}
