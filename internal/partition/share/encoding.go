package share

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// An operation is encoded as follows. Numbers are signed varints.
//
//	uint8 kind, length and bytes of the group id, the three numbers of the stamp, start,
//	number of marks, then for each:
//	    first offset less the end of the mark before, number of offsets, uint8 status, count
//
// A command is a sequence of operations. A state is one too: a Delete for each deleted group that
// is remembered, a Settle without a stamp for each group in State.orphanedDead, then for each
// group, by id, a Create with its last stamp and a Settle.

var errEncoding = errors.New("share: malformed operation")

// Append appends the encoded operation to b.
func (op *Op) Append(b []byte) []byte {
	b = kbin.AppendVarintString(append(b, byte(op.Kind)), op.Group)
	for _, n := range [...]int64{int64(op.Stamp.Log), int64(op.Stamp.Term), int64(op.Stamp.Sequence), op.Start, int64(len(op.Marks))} {
		b = kbin.AppendVarlong(b, n)
	}
	end := int64(0)
	for _, m := range op.Marks {
		b = kbin.AppendVarlong(kbin.AppendVarlong(b, m.First-end), m.End-m.First)
		b, end = kbin.AppendVarint(append(b, byte(m.Status)), int32(m.Count)), m.End
	}
	return b
}

// DecodeOps decodes a sequence of operations. The result does not refer to b.
func DecodeOps(b []byte) (ops []Op, err error) {
	for r := (kbin.Reader{Src: b}); len(r.Src) > 0; {
		op := Op{Kind: Kind(r.Int8()), Group: r.VarintString()}
		op.Stamp, op.Start = Stamp{uint64(r.Varlong()), uint64(r.Varlong()), uint64(r.Varlong())}, r.Varlong()
		for n, end := r.Varlong(), int64(0); n > 0; n-- {
			m := Mark{First: end + r.Varlong()}
			m.End, m.RecordState = m.First+r.Varlong(), RecordState{Status(r.Int8()), int16(r.Varint())}
			if !r.Ok() || m.First < 0 || m.End <= m.First || m.Status > Done || m.Count < 0 {
				return nil, errEncoding
			}
			op.Marks, end = append(op.Marks, m), m.End
		}
		if !r.Ok() || op.Kind < Settle || op.Kind > Delete || op.Start < 0 {
			return nil, errEncoding
		}
		ops = append(ops, op)
	}
	return ops, nil
}

// Encode returns the encoded state. Equal states have equal bytes.
func (s *State) Encode() (b []byte) {
	for i := range s.deleted {
		b = s.deleted[i].Append(b)
	}
	for _, id := range slices.Sorted(maps.Keys(s.orphanedDead)) {
		b = (&Op{Kind: Settle, Group: id, Marks: deadMarks(s.orphanedDead[id], math.MaxInt64)}).Append(b)
	}
	var marks []Mark
	for _, id := range s.Groups() {
		g := s.groups[id]
		marks = marks[:0]
		for r := range g.states.all() {
			marks = append(marks, Mark{r.first, r.end, r.v})
		}
		b = (&Op{Kind: Create, Group: id, Stamp: g.last, Start: g.start}).Append(b)
		b = (&Op{Kind: Settle, Stamp: g.begun, Marks: marks}).Append(b)
	}
	return b
}

// DecodeState decodes the result of Encode.
func DecodeState(b []byte) (s State, err error) {
	ops, err := DecodeOps(b)
	for ; len(ops) > 0 && ops[0].Kind == Delete; ops = ops[1:] {
		s.remember(ops[0])
	}
	for ; len(ops) > 0 && ops[0].Kind == Settle; ops = ops[1:] {
		s.updateOrphanedDead(ops[0].Group, ops[0].Marks)
	}
	for ; len(ops) > 0; ops = ops[2:] {
		if len(ops) < 2 || ops[0].Kind != Create || ops[1].Kind != Settle {
			return State{}, errEncoding
		}
		s.put(ops[0].Group, &group{begun: ops[1].Stamp, last: ops[0].Stamp, start: ops[0].Start})
		ops[1].Group = ops[0].Group
		s.Apply(&ops[1])
	}
	return s, err
}
