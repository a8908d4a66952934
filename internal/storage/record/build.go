package record

import (
	"encoding/binary"
	"errors"
	"slices"
)

// Builder builds batches for internal topics, tools and tests. Create one with NewBuilder, set its
// fields, add records and call Build. Reset begins another batch with the same fields. It is not
// safe for concurrent use.
type Builder struct {
	BaseOffset    int64
	LeaderEpoch   int32
	Codec         Codec
	ProducerID    int64
	ProducerEpoch int16
	BaseSequence  int32
	Transactional bool
	Control       bool
	AppendTime    bool // LogAppendTime: the largest timestamp added counts for all records

	body  []byte
	count int32
	last  int32 // offset delta of the last record
	first int64 // timestamp of the first record, which is the batch's base timestamp
	max   int64
}

// NewBuilder returns a builder of batches that are neither compressed nor idempotent.
func NewBuilder() *Builder {
	return &Builder{ProducerID: NoProducerID, ProducerEpoch: -1, BaseSequence: NoSequence, last: -1}
}

// Add adds a record at the next offset. ts is in ms since 1970. A nil key or value is null. The
// Builder keeps no reference to the arguments.
func (b *Builder) Add(ts int64, key, value []byte, headers ...RecordHeader) *Builder {
	return b.AddAt(b.last+1, ts, key, value, headers...)
}

// AddAt is Add at the given distance from the base offset, which must be larger than that of the
// last record. Compaction leaves such gaps.
func (b *Builder) AddAt(delta int32, ts int64, key, value []byte, headers ...RecordHeader) *Builder {
	if b.count == 0 {
		b.first, b.max = ts, ts
	}
	b.max = max(b.max, ts)
	var scratch [64]byte
	rec := appendRecord(scratch[:0], ts-b.first, delta, key, value, headers)
	b.body = binary.AppendVarint(b.body, int64(len(rec)))
	b.body = append(b.body, rec...)
	b.count++
	b.last = delta
	return b
}

// appendRecord appends a record without its length.
func appendRecord(rec []byte, tsDelta int64, delta int32, key, value []byte, headers []RecordHeader) []byte {
	rec = append(rec, 0)
	rec = binary.AppendVarint(rec, tsDelta)
	rec = binary.AppendVarint(rec, int64(delta))
	rec = appendBytes(rec, key)
	rec = appendBytes(rec, value)
	rec = binary.AppendVarint(rec, int64(len(headers)))
	for _, h := range headers {
		rec = binary.AppendVarint(rec, int64(len(h.Key)))
		rec = append(rec, h.Key...)
		rec = appendBytes(rec, h.Value)
	}
	return rec
}

// appendBytes appends a length and as many bytes; nil is null.
func appendBytes(dst, v []byte) []byte {
	if v == nil {
		return binary.AppendVarint(dst, -1)
	}
	dst = binary.AppendVarint(dst, int64(len(v)))
	return append(dst, v...)
}

// Grow allocates the memory for further records of n bytes at once.
func (b *Builder) Grow(n int) { b.body = slices.Grow(b.body, n) }

// Len returns the number of records added.
func (b *Builder) Len() int { return int(b.count) }

// Build returns the batch in new memory.
func (b *Builder) Build() ([]byte, error) {
	if b.count == 0 {
		return nil, errors.New("a batch without records")
	}
	out := make([]byte, BatchOverhead, BatchOverhead+len(b.body))
	be := binary.BigEndian
	be.PutUint64(out[posBaseOffset:], uint64(b.BaseOffset))
	be.PutUint32(out[posLeaderEpoch:], uint32(b.LeaderEpoch))
	out[posMagic] = MagicV2
	be.PutUint16(out[posAttributes:], b.attributes())
	be.PutUint32(out[posLastOffsetDelta:], uint32(b.last))
	be.PutUint64(out[posBaseTimestamp:], uint64(b.first))
	be.PutUint64(out[posMaxTimestamp:], uint64(b.max))
	be.PutUint64(out[posProducerID:], uint64(b.ProducerID))
	be.PutUint16(out[posProducerEpoch:], uint16(b.ProducerEpoch))
	be.PutUint32(out[posBaseSequence:], uint32(b.BaseSequence))
	be.PutUint32(out[posCount:], uint32(b.count))
	out, err := compress(b.Codec, out, b.body)
	if err != nil {
		return nil, err
	}
	return seal(out)
}

func (b *Builder) attributes() uint16 {
	a := uint16(b.Codec) & attrCodec
	if b.AppendTime {
		a |= attrAppendTime
	}
	if b.Transactional {
		a |= attrTransactional
	}
	if b.Control {
		a |= attrControl
	}
	return a
}
