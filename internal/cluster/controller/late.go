package controller

import (
	"slices"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// An attempt of a request may arrive after a later attempt was answered. The late attempt must change nothing.
//   - A leader that has given that answer remembers it (answerCache).
//   - Any later leader rejects the attempt, because it names an earlier term (outdated). A sender that still waits
//     learns the term from the rejection, and tries again.
//   - Two attempts of a request are never decided in the same round (Controller.fill).

// harmfulIfLate reports whether a late attempt of the request could undo a later change.
func (d *decision) harmfulIfLate() bool { return !d.repeatable() || d.ask.GetRegisterNode() != nil }

// outdated reports whether an attempt must be rejected by the leader of a term.
func (d *decision) outdated(term uint64) bool {
	return d.term != 0 && d.term < term && d.harmfulIfLate()
}

// termOfKnownLeader returns the term of a replica if the replica knows its leader, and otherwise 0.
func termOfKnownLeader(s multiraft.Status) uint64 {
	if s.LeaderNode < 0 {
		return 0
	}
	return s.Term
}

// The bounds of answerCache: the number of answers, and their items and bytes together. The last
// answer is always kept.
const (
	maxCachedAnswers = 512
	maxCachedItems   = 50_000
	maxCachedBytes   = 32 << 20
)

// answerCache has this node's answers to requests whose earlier attempts may still arrive, the oldest first. The
// image is not enough, because it records only the items that have changed something. A late attempt would decide the
// other items again, and could delete a topic that was created after the answer.
type answerCache []cachedAnswer

type cachedAnswer struct {
	request uuid.UUID
	term    uint64 // the term that the answered attempt has named
	answer  *controllerpb.Answer
	bytes   int
}

// lookup returns the remembered answer to an attempt, or nil. An answer is not valid for an attempt that names a later
// term: another leader may have carried the request out in between.
func (cache answerCache) lookup(d *decision) *controllerpb.Answer {
	for _, a := range cache {
		if a.request == d.id && d.term <= a.term {
			return a.answer
		}
	}
	return nil
}

// add remembers the answer of a complete decision, if its request is a retry whose earlier attempts could do harm.
func (cache *answerCache) add(d *decision) {
	if !d.again || !d.harmfulIfLate() {
		return
	}
	all := append(*cache, cachedAnswer{request: d.id, term: d.term, answer: d.answer, bytes: proto.Size(d.answer)})

	// Keep as many of the newest answers as fit into the bounds.
	var items, bytes int
	for i, a := range slices.Backward(all) {
		count := len(all) - i
		items += len(a.answer.Items)
		bytes += a.bytes
		tooLarge := count > 1 && bytes > maxCachedBytes
		if count > maxCachedAnswers || items > maxCachedItems || tooLarge {
			all = slices.Delete(all, 0, i+1)
			break
		}
	}
	*cache = all
}
