package multiraft

import (
	"encoding/binary"
	"slices"
)

// readQueue batches linearizable reads. All reads that arrive while a round is under way share the
// next one. A round is one ReadIndex of raft: the leader asks a quorum whether it still leads. Each
// round has a context of its own. Otherwise raft's late answer to an expired round could confirm a
// new one (rule 17).
type readQueue struct {
	queued    []func(error) // reads that wait for the next round
	pending   []readBatch   // the round under way, at most one: a quorum has been asked
	confirmed []readBatch   // a quorum has confirmed the index, which must still be applied
	seq       uint64        // number of the last round
	now       uint64        // the current tick
}

// readContextSize is the size of a round's context, which is its number in big-endian order.
const readContextSize = 8

// readBatch holds the reads of one round.
type readBatch struct {
	round   uint64
	index   uint64 // the commit index that the reads must see; set once a quorum has confirmed the round
	since   uint64 // tick at which the round began
	waiters []func(error)
}

// ReadIndex calls done with nil once everything that was committed before the call is applied here,
// and this replica has been the leader at some moment after the call (Raft thesis, section 6.4).
// done must not block.
func (r *Replica) ReadIndex(done func(error)) {
	if !r.view.Load().isLeader {
		done(r.notLeader())
		return
	}

	enqueue := func() { r.reads.queued = append(r.reads.queued, done) }
	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: done})
}

func (b *readBatch) done(err error) {
	for _, f := range b.waiters {
		f(err)
	}
}

// issueReads starts a round for the queued reads, unless one is under way. It waits until the
// term's no-op is applied, because before that the leader does not know which entries are
// committed.
func (r *Replica) issueReads() {
	q := &r.reads
	if len(q.queued) == 0 {
		return
	}

	v := r.view.Load()
	if !v.isLeader {
		q.fail(r.notLeader())
		return
	}
	if !v.ready || len(q.pending) > 0 {
		return
	}

	q.seq++
	q.pending = append(q.pending, readBatch{round: q.seq, since: q.now, waiters: q.queued})
	q.queued = nil
	r.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, q.seq))
}

// resolve handles the answer to a round: a quorum has confirmed the leader, and index was
// committed.
func (q *readQueue) resolve(ctx []byte, index, applied uint64) {
	if len(ctx) != readContextSize || len(q.pending) == 0 {
		return
	}
	batch := q.pending[0]
	if batch.round != binary.BigEndian.Uint64(ctx) {
		return // it is a late answer to an earlier round
	}

	q.pending = slices.Delete(q.pending, 0, 1)
	batch.index = index
	q.confirmed = append(q.confirmed, batch)
	q.applied(applied)
}

// applied answers the reads whose index is applied.
func (q *readQueue) applied(index uint64) {
	n := 0
	for n < len(q.confirmed) && q.confirmed[n].index <= index {
		q.confirmed[n].done(nil)
		n++
	}
	q.confirmed = slices.Delete(q.confirmed, 0, n)
}

func (q *readQueue) fail(err error) {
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

// expire fails a round that no quorum has answered for timeout ticks. Its callers may ask another
// replica.
func (q *readQueue) expire(now, timeout uint64) {
	q.now = now
	timedOut := len(q.pending) > 0 && now > q.pending[0].since+timeout
	if timedOut {
		q.pending[0].done(&NotLeaderError{LeaderNode: noNode})
		q.pending = slices.Delete(q.pending, 0, 1)
	}
}
