package controller

import (
	"slices"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// An attempt of a request may arrive after a later attempt was answered. The late attempt must change nothing.
//   - A leader that has given that answer remembers it (lastAnswers).
//   - Any later leader refuses the attempt, because it names an earlier term (outdated). A sender that still waits
//     learns the term from the refusal, and tries again.
//   - Two attempts of a request are never decided in the same round (Controller.fill).

// harmsLate reports whether a late attempt of the request could undo a later change.
func (d *decision) harmsLate() bool { return !d.repeatable() || d.ask.GetRegisterNode() != nil }

// outdated reports whether an attempt must be refused by the leader of a term.
func (d *decision) outdated(term uint64) bool {
	return d.term != 0 && d.term < term && d.harmsLate()
}

// leadersTerm returns the term of a replica if the replica knows its leader, and otherwise 0.
func leadersTerm(s multiraft.Status) uint64 {
	if s.LeaderNode < 0 {
		return 0
	}
	return s.Term
}

// The bounds of lastAnswers: the number of answers, and their items and bytes together. The last
// answer is always kept.
const (
	maxLastAnswers     = 512
	maxLastAnswerItems = 50_000
	maxLastAnswerBytes = 32 << 20
)

// lastAnswers has this node's answers to requests whose earlier attempts may still arrive, the oldest first. The
// image is not enough, because it records only the items that have changed something. A late attempt would decide the
// other items again, and could delete a topic that was created after the answer.
type lastAnswers []lastAnswer

type lastAnswer struct {
	request uuid.UUID
	term    uint64 // the term that the answered attempt has named
	answer  *controllerpb.Answer
	bytes   int
}

// to returns the remembered answer to an attempt, or nil. An answer is not valid for an attempt that names a later
// term: another leader may have carried the request out in between.
func (l lastAnswers) to(d *decision) *controllerpb.Answer {
	for _, a := range l {
		if a.request == d.id && d.term <= a.term {
			return a.answer
		}
	}
	return nil
}

// add remembers the answer of a complete decision, if its request is a retry whose earlier attempts could do harm.
func (l *lastAnswers) add(d *decision) {
	if !d.again || !d.harmsLate() {
		return
	}
	all := append(*l, lastAnswer{d.id, d.term, d.answer(), proto.Size(d.answer())})
	items, bytes := 0, 0
	for i, a := range slices.Backward(all) {
		items, bytes = items+len(a.answer.Items), bytes+a.bytes
		if n := len(all) - i; n > maxLastAnswers || items > maxLastAnswerItems || n > 1 && bytes > maxLastAnswerBytes {
			all = slices.Delete(all, 0, i+1)
			break
		}
	}
	*l = all
}
