package record

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
)

// SetOffset sets the base offset and the leader epoch of the batch that b begins with, in place.
// The CRC does not cover them. b must hold at least a header.
func SetOffset(b []byte, base int64, leaderEpoch int32) {
	binary.BigEndian.PutUint64(b[posBaseOffset:], uint64(base))
	binary.BigEndian.PutUint32(b[posLeaderEpoch:], uint32(leaderEpoch))
}

// SetHeader gives the header that b begins with the base offset, the leader epoch, the magic and
// the CRC of h, in place.
func SetHeader(b []byte, h Header) {
	SetOffset(b, h.BaseOffset, h.LeaderEpoch)
	b[posMagic] = byte(h.Magic)
	binary.BigEndian.PutUint32(b[posCRC:], h.CRC)
}

// SetAppendTime changes the batch b, which must be exactly one whole batch, to LogAppendTime: every
// record then has the timestamp ts (ms since 1970). It updates the CRC.
func SetAppendTime(b []byte, ts int64) {
	attrs := binary.BigEndian.Uint16(b[posAttributes:])
	binary.BigEndian.PutUint16(b[posAttributes:], attrs&attrDefined|attrAppendTime)
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(ts))
	setCRC(b)
}

// Correct corrects the header of b, which must be exactly one whole batch, and h with it. It sets
// the largest timestamp that Inspect has found, and removes LogAppendTime and a delete horizon,
// which only a broker may set. If something was wrong, it updates the CRC and also clears the
// attribute bits that have no meaning, as Kafka does.
func Correct(b []byte, h *Header, found *Found) {
	attributes := h.Attributes &^ (attrAppendTime | attrDeleteHorizon)
	if h.MaxTimestamp == found.MaxTimestamp && h.Attributes == attributes {
		return
	}
	attributes &= attrDefined
	h.MaxTimestamp, h.Attributes = found.MaxTimestamp, attributes
	binary.BigEndian.PutUint16(b[posAttributes:], uint16(attributes))
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(found.MaxTimestamp))
	setCRC(b)
	h.CRC = binary.BigEndian.Uint32(b[posCRC:])
}

// setCRC updates the CRC of the batch b.
func setCRC(b []byte) {
	binary.BigEndian.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], castagnoli))
}

// seal sets the length and the CRC of the batch b, whose other fields are set.
func seal(b []byte) ([]byte, error) {
	if len(b)-LogOverhead > math.MaxInt32 {
		return nil, fmt.Errorf("%w: a batch of %d bytes", ErrInvalid, len(b))
	}
	binary.BigEndian.PutUint32(b[posLength:], uint32(len(b)-LogOverhead))
	setCRC(b)
	return b, nil
}
