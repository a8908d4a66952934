package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// BatchOverhead is the size in bytes of a batch header. It is also the size of the smallest batch:
// compaction leaves batches without records.
const BatchOverhead = 61

// LogOverhead is the size in bytes of the header's first two fields, base offset and length, which
// Header.Length does not count.
const LogOverhead = 12

// MagicV2 is the only format version this package reads.
const MagicV2 = 2

// Positions of the header's fields, in bytes from the start of the batch. All integers are
// big-endian.
const (
	posBaseOffset      = 0
	posLength          = 8
	posLeaderEpoch     = 12
	posMagic           = 16
	posCRC             = 17
	posAttributes      = 21 // the CRC covers from here to the batch's end
	posLastOffsetDelta = 23
	posBaseTimestamp   = 27
	posMaxTimestamp    = 35
	posProducerID      = 43
	posProducerEpoch   = 51
	posBaseSequence    = 53
	posCount           = 57
)

// Bits of Header.Attributes.
const (
	attrCodec         = 0x07
	attrAppendTime    = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
	attrDeleteHorizon = 0x40
	attrDefined       = 0x7f // the others have no meaning yet
)

// NoTimestamp, NoProducerID and NoSequence are Kafka's values for an absent field.
const (
	NoTimestamp  int64 = -1
	NoProducerID int64 = -1
	NoSequence   int32 = -1
)

// The errors of an invalid batch. Functions wrap these errors with details; match them with
// errors.Is.
var (
	// ErrEmpty means that there are no bytes at all.
	ErrEmpty = errors.New("empty record set")
	// ErrTruncated means that the bytes end within the header, or before the length that the header states.
	ErrTruncated = errors.New("truncated record batch")
	// ErrMagic means that the format is not v2.
	ErrMagic = errors.New("unsupported record batch format")
	// ErrCorrupt means that the CRC does not match, or that a length is impossible.
	ErrCorrupt = errors.New("corrupt record batch")
	// ErrInvalid means that the bytes arrived intact, but their content is not allowed.
	ErrInvalid = errors.New("invalid record batch")
	// ErrMultiple means that more bytes follow the batch where exactly one batch was wanted. It also matches
	// ErrInvalid.
	ErrMultiple = fmt.Errorf("%w: more than one batch", ErrInvalid)
	// ErrTooLarge means that the decompressed records are larger than the caller allows.
	ErrTooLarge = errors.New("records too large when decompressed")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// TimestampType says whether the producer or the broker set a batch's timestamps.
type TimestampType int8

// The two types of message.timestamp.type.
const (
	CreateTime    TimestampType = 0
	LogAppendTime TimestampType = 1
)

// String returns the name Kafka's configuration uses.
func (t TimestampType) String() string {
	if t == LogAppendTime {
		return "LogAppendTime"
	}
	return "CreateTime"
}

// Header is a batch's header. Its fields are as they are in the bytes; see the function that
// returned it for the checks that it has passed.
type Header struct {
	BaseOffset      int64
	Length          int32 // bytes after this field: the batch's size less LogOverhead
	LeaderEpoch     int32
	Magic           int8
	CRC             uint32 // CRC-32C of everything from Attributes on
	Attributes      int16
	LastOffsetDelta int32
	BaseTimestamp   int64 // ms since 1970
	MaxTimestamp    int64 // ms since 1970; under LogAppendTime the timestamp of every record
	ProducerID      int64 // NoProducerID if not idempotent
	ProducerEpoch   int16
	BaseSequence    int32
	Count           int32 // records; less than LastOffsetDelta+1 once compacted
}

// ParseHeader decodes the header that b begins with, and checks nothing. If b is shorter than a
// header, the error is ErrTruncated.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < BatchOverhead {
		return Header{}, fmt.Errorf("%w: %d bytes, a header has %d", ErrTruncated, len(b), BatchOverhead)
	}
	be := binary.BigEndian
	return Header{
		BaseOffset:      int64(be.Uint64(b[posBaseOffset:])),
		Length:          int32(be.Uint32(b[posLength:])),
		LeaderEpoch:     int32(be.Uint32(b[posLeaderEpoch:])),
		Magic:           int8(b[posMagic]),
		CRC:             be.Uint32(b[posCRC:]),
		Attributes:      int16(be.Uint16(b[posAttributes:])),
		LastOffsetDelta: int32(be.Uint32(b[posLastOffsetDelta:])),
		BaseTimestamp:   int64(be.Uint64(b[posBaseTimestamp:])),
		MaxTimestamp:    int64(be.Uint64(b[posMaxTimestamp:])),
		ProducerID:      int64(be.Uint64(b[posProducerID:])),
		ProducerEpoch:   int16(be.Uint16(b[posProducerEpoch:])),
		BaseSequence:    int32(be.Uint32(b[posBaseSequence:])),
		Count:           int32(be.Uint32(b[posCount:])),
	}, nil
}

// Size returns the size of the whole batch in bytes, by Length.
func (h Header) Size() int { return int(h.Length) + LogOverhead }

// LastOffset returns the offset of the batch's last record. Compaction may have removed that
// record.
func (h Header) LastOffset() int64 { return h.BaseOffset + int64(h.LastOffsetDelta) }

// Codec returns the compression of the records. Check with Codec.Valid whether it is a known one.
func (h Header) Codec() Codec { return Codec(h.Attributes & attrCodec) }

// IsControl reports whether the batch holds transaction markers instead of records. Only brokers
// write such.
func (h Header) IsControl() bool { return h.Attributes&attrControl != 0 }

// IsTransactional reports whether the batch belongs to a transaction.
func (h Header) IsTransactional() bool { return h.Attributes&attrTransactional != 0 }

// DeleteHorizon returns when, in ms since 1970, compaction may remove the batch's tombstones, and
// false if that has not been set yet (KIP-534). The field is that of the base timestamp: the
// timestamps of the records are relative to the horizon then.
func (h Header) DeleteHorizon() (ms int64, set bool) {
	return h.BaseTimestamp, h.Attributes&attrDeleteHorizon != 0
}

// TimestampType returns whether the producer or the broker set the timestamps.
func (h Header) TimestampType() TimestampType {
	if h.Attributes&attrAppendTime != 0 {
		return LogAppendTime
	}
	return CreateTime
}

// LastSequence returns the sequence number of the last record; sequences wrap from 2³¹-1 to 0.
func (h Header) LastSequence() int32 {
	if h.BaseSequence < 0 {
		return NoSequence
	}
	return int32((int64(h.BaseSequence) + int64(h.LastOffsetDelta)) & 0x7fffffff)
}
