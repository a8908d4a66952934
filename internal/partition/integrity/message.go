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
	// CleanedTo answers AskCleaned: From is the offset; see Cleaned. The message has one point, whose Sum field carries
	// answered.since.
	CleanedTo
	// WantCleaned: a follower wants the leader to send AskCleaned.
	WantCleaned
)

// Message is a message between replicas about the checksums of their records. Big endian: uint8
// version, kind, number of points, and 1 if the checksum can't be computed; int64 from, int64 to,
// uint64 checksum; for each point uint64 index, int64 end, uint64 checksum, int64 origin; uint32
// CRC-32C of the bytes before.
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
	for _, x := range m.Points {
		b = be.AppendUint64(b, x.Index)
		b = be.AppendUint64(b, uint64(x.End))
		b = be.AppendUint64(b, x.Sum)
		b = be.AppendUint64(b, uint64(x.Origin))
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeMessage reads and checks a message.
func DecodeMessage(b []byte) (Message, error) {
	be := binary.BigEndian
	if len(b) < messageHeader+4 || b[0] != messageVersion || len(b) != messageHeader+pointSize*int(b[2])+4 ||
		be.Uint32(b[len(b)-4:]) != crc32.Checksum(b[:len(b)-4], castagnoli) {
		return Message{}, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}
	m := Message{Kind: Kind(b[1]), Unable: b[3] != 0, From: int64(be.Uint64(b[4:])), To: int64(be.Uint64(b[12:])), Sum: be.Uint64(b[20:])}
	for p := b[messageHeader : len(b)-4]; len(p) > 0; p = p[pointSize:] {
		m.Points = append(m.Points, Point{be.Uint64(p), int64(be.Uint64(p[8:])), be.Uint64(p[16:]), int64(be.Uint64(p[24:]))})
	}
	if m.Kind < LeaderPoints || m.Kind > WantCleaned || m.From < 0 || m.To < 0 {
		return Message{}, fmt.Errorf("%w: kind %d for [%d, %d)", ErrMalformed, m.Kind, m.From, m.To)
	}
	return m, nil
}
