package integrity

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrMalformed matches messages that a replica does not accept from another.
var ErrMalformed = errors.New("partition: malformed consistency check message")

// Kind is the type of a message.
type Kind uint8

const (
	// LeaderPoints: the leader's applied checksums at some raft indexes.
	LeaderPoints Kind = iota + 1
	// PointDiffers: a follower's applied checksum differs from the leader's; Sum is the difference.
	PointDiffers
	// CompareRange: the leader's checksum of its records of [From, To). The follower answers with
	// its own.
	CompareRange
	// RangeChecksum: a follower's checksum of its records of [From, To).
	RangeChecksum
	// RangeDiffers: the leader has determined that the follower's records in [From, To) differ from
	// those of the Raft group.
	RangeDiffers
	// AdoptChecksum: the follower's records are right, but its running checksum is not. Sum is the
	// difference.
	AdoptChecksum
	// AskCleaned: the leader asks up to which offset a replica has compacted. From is the offset up
	// to which all replicas have, To the number of the round, and Sum the leader's term. The
	// index of its one point is the leader's multiraft.Status.ConfIndex.
	AskCleaned
	// CleanedTo answers AskCleaned. From is the offset that the replica reports (see Cleaned), and To and Sum repeat
	// those of the request. The message has one point, whose Sum field carries answered.since.
	CleanedTo
	// WantCleaned: a follower wants the leader to send AskCleaned.
	WantCleaned
)

// Message is a message between replicas about the checksums of their records, or about their compaction. Its Kind says
// what the other fields mean. Integers are big-endian:
//
//	byte  size
//	   0     1  version
//	   1     1  Kind
//	   2     1  number of points
//	   3     1  1 if Unable
//	   4     8  From
//	  12     8  To
//	  20     8  Sum
//	  28    32  for each point: Index, End, Sum, Origin
//	         4  CRC-32C of the bytes before
type Message struct {
	Kind     Kind
	Unable   bool // with RangeChecksum: the checksum can't be computed
	From, To int64
	Sum      uint64
	Points   []Point
}

const (
	messageVersion = 1
	messageHeader  = 28
	pointSize      = 32
)

// Encode returns the message's bytes.
func (m *Message) Encode() []byte {
	be := binary.BigEndian
	b := []byte{messageVersion, byte(m.Kind), byte(len(m.Points)), 0}
	if m.Unable {
		b[3] = 1
	}
	b = be.AppendUint64(b, uint64(m.From))
	b = be.AppendUint64(b, uint64(m.To))
	b = be.AppendUint64(b, m.Sum)

	for _, p := range m.Points {
		b = be.AppendUint64(b, p.Index)
		b = be.AppendUint64(b, uint64(p.End))
		b = be.AppendUint64(b, p.Sum)
		b = be.AppendUint64(b, uint64(p.Origin))
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeMessage reads and checks a message. The error matches ErrMalformed.
func DecodeMessage(b []byte) (Message, error) {
	if !wellFramed(b) {
		return Message{}, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}

	be := binary.BigEndian
	m := Message{
		Kind:   Kind(b[1]),
		Unable: b[3] != 0,
		From:   int64(be.Uint64(b[4:])),
		To:     int64(be.Uint64(b[12:])),
		Sum:    be.Uint64(b[20:]),
	}
	for p := b[messageHeader : len(b)-crc32.Size]; len(p) > 0; p = p[pointSize:] {
		m.Points = append(m.Points, Point{
			Index:  be.Uint64(p),
			End:    int64(be.Uint64(p[8:])),
			Sum:    be.Uint64(p[16:]),
			Origin: int64(be.Uint64(p[24:])),
		})
	}

	if m.Kind < LeaderPoints || m.Kind > WantCleaned || m.From < 0 || m.To < 0 {
		return Message{}, fmt.Errorf("%w: kind %d for [%d, %d)", ErrMalformed, m.Kind, m.From, m.To)
	}
	return m, nil
}

// wellFramed reports whether b has the version, the length and the CRC of a message.
func wellFramed(b []byte) bool {
	if len(b) < messageHeader+crc32.Size || b[0] != messageVersion {
		return false
	}

	points := int(b[2])
	crcAt := messageHeader + points*pointSize
	if len(b) != crcAt+crc32.Size {
		return false
	}
	return binary.BigEndian.Uint32(b[crcAt:]) == crc32.Checksum(b[:crcAt], castagnoli)
}
