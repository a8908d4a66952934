// Package reads holds a leader's linearizable reads until they may be served (Raft thesis, section 6.4).
package reads

import (
	"encoding/binary"
	"slices"

	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// Queue batches linearizable reads. All reads that arrive while a round is under way share the
// next one. A round is one ReadIndex of raft: the leader asks a quorum whether it still leads. Each
// round has a context of its own. Otherwise raft's late answer to an expired round could confirm a
// new one (rule 17 of docs/internals/raft.md).
//
// Only the replica's shard uses a Queue. It answers each read exactly once.
type Queue struct {
	queued  []func(error) // reads that wait for the next round
	pending []batch       // the round under way, at most one: a quorum has been asked

	// Invariant: the rounds of confirmed increase, and precede that of pending.
	confirmed []batch // a quorum has confirmed the index, which must still be applied

	seq uint64 // number of the last round
	now uint64 // the current tick
}

// contextSize is the size of a round's context, which is its number in big-endian order.
const contextSize = 8

// batch holds the reads of one round.
type batch struct {
	round   uint64
	index   uint64 // the commit index that the reads must see; set once a quorum has confirmed the round
	since   uint64 // tick at which the round began
	waiters []func(error)
}

func (b *batch) done(err error) {
	for _, f := range b.waiters {
		f(err)
	}
}

// Add queues a read for the next round.
func (q *Queue) Add(done func(error)) { q.queued = append(q.queued, done) }

// HasQueued says whether a read waits for the next round.
func (q *Queue) HasQueued() bool { return len(q.queued) > 0 }

// Busy says whether any read is unanswered.
func (q *Queue) Busy() bool { return q.HasQueued() || len(q.pending) > 0 || len(q.confirmed) > 0 }

// Begin begins a round for the queued reads, unless one is under way. It returns the context for raft's ReadIndex.
func (q *Queue) Begin() (ctx []byte, begun bool) {
	if len(q.pending) > 0 {
		return nil, false
	}

	q.seq++
	q.pending = append(q.pending, batch{round: q.seq, since: q.now, waiters: q.queued})
	q.queued = nil
	return binary.BigEndian.AppendUint64(nil, q.seq), true
}

// Resolve handles the answer to a round: a quorum has confirmed the leader, and index was
// committed.
func (q *Queue) Resolve(ctx []byte, index, applied uint64) {
	if len(ctx) != contextSize || len(q.pending) == 0 {
		return
	}
	b := q.pending[0]
	if b.round != binary.BigEndian.Uint64(ctx) {
		return // it is a late answer to an earlier round
	}

	q.pending = slices.Delete(q.pending, 0, 1)
	b.index = index
	q.confirmed = append(q.confirmed, b)
	q.Applied(applied)
}

// Applied answers the reads whose index is applied.
func (q *Queue) Applied(index uint64) {
	n := 0
	for n < len(q.confirmed) && q.confirmed[n].index <= index {
		q.confirmed[n].done(nil)
		n++
	}
	q.confirmed = slices.Delete(q.confirmed, 0, n)
}

// Fail answers all reads with an error.
func (q *Queue) Fail(err error) {
	for _, f := range q.queued {
		f(err)
	}
	for i := range q.pending {
		q.pending[i].done(err)
	}
	for i := range q.confirmed {
		q.confirmed[i].done(err)
	}

	q.queued = nil
	q.pending = nil
	q.confirmed = nil
}

// Expire fails a round that no quorum has answered for timeout ticks. Its callers may ask another
// replica.
func (q *Queue) Expire(now, timeout uint64) {
	q.now = now
	timedOut := len(q.pending) > 0 && now > q.pending[0].since+timeout
	if timedOut {
		q.pending[0].done(&proposals.NotLeaderError{LeaderNode: roster.NoNode})
		q.pending = slices.Delete(q.pending, 0, 1)
	}
}
