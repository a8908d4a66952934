package followers

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
)

// maxAllowance bounds the bytes of one allowance.
const maxAllowance = 16 << 20

// allowanceTimeout is how many ticks a leader waits for an answer before it asks again.
const allowanceTimeout = 10

// allowance is the number of bytes that a leader may send to a learner.
type allowance struct {
	left     int64  // bytes; negative after an append that was larger
	askAgain uint64 // tick until which the leader waits for an answer
}

// AllowanceMessage is the body of a transport.KindAllowance. It is one byte for the kind, and eight for the number.
type AllowanceMessage struct {
	Kind  AllowanceKind
	Bytes int64
}

// AllowanceKind says in which direction an AllowanceMessage goes.
type AllowanceKind byte

// The leader asks, and the learner gives.
const (
	Ask  AllowanceKind = 1
	Give AllowanceKind = 2
)

const allowanceSize = 9

// Encode returns the body of the message.
func (m AllowanceMessage) Encode() []byte {
	return binary.BigEndian.AppendUint64([]byte{byte(m.Kind)}, uint64(m.Bytes))
}

// DecodeAllowance returns the message in a body. ok is false if it is malformed.
func DecodeAllowance(body []byte) (m AllowanceMessage, ok bool) {
	if len(body) != allowanceSize {
		return m, false
	}

	m = AllowanceMessage{Kind: AllowanceKind(body[0]), Bytes: int64(binary.BigEndian.Uint64(body[1:]))}
	return m, m.Bytes > 0 && m.Bytes <= maxAllowance
}

// Ration is the part of an append that a throttled learner gets now.
type Ration struct {
	Entries int   // how many of the first entries are sent
	Bytes   int   // their size
	Ask     int64 // the allowance to ask the learner for, or 0
}

// Ration returns the entries of m that fit into most bytes. If the learner needsAllowance they must fit into that too,
// and are taken out of it. The first entry is sent whole even if it is larger, unless the allowance is used up.
func (t *Tracker) Ration(m *raftpb.Message, most int, needsAllowance bool, now uint64) Ration {
	if !needsAllowance {
		return firstEntries(m.Entries, most)
	}

	a := &t.edit(m.GetTo()).allowance
	if a.left > 0 {
		ration := firstEntries(m.Entries, int(min(int64(most), a.left)))
		a.left -= int64(ration.Bytes)
		return ration
	}
	if now < a.askAgain {
		return Ration{}
	}

	a.askAgain = now + allowanceTimeout
	needed := min(int64(most), entryBytes(m.Entries)) - a.left
	return Ration{Ask: max(1, min(needed, maxAllowance))}
}

// firstEntries returns the entries that fit into most bytes, but at least one.
func firstEntries(entries []*raftpb.Entry, most int) (r Ration) {
	for _, e := range entries {
		if r.Entries > 0 && r.Bytes+len(e.Data) > most {
			break
		}
		r.Entries++
		r.Bytes += len(e.Data)
	}
	return r
}

// Granted adds to a learner's allowance.
func (t *Tracker) Granted(from uint64, bytes int64) {
	a := &t.edit(from).allowance
	a.left = min(a.left+bytes, 2*maxAllowance)
	a.askAgain = 0
}
