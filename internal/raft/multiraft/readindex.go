package multiraft

import (
	"encoding/binary"
	"slices"
)

// readQueue batches linearizable reads. All reads that arrive while a round is under way share the
// next one. A round is one ReadIndex of raft: the leader asks a quorum whether it still leads. Each
// round has a context of its own. Otherwise late answers to an old round could confirm a new one
// (rule 17).
type readQueue struct {
	queued    []func(error)
	pending   []readBatch // the round under way, at most one: a quorum has been asked
	confirmed []readBatch // a quorum has confirmed the index, which must still be applied
	seq       uint64      // context of the last round
	now       uint64      // the current tick
}

type readBatch struct {
	ctx     uint64 // of the round
	index   uint64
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
	r.shard.post(event{r: r, kind: evFunc, fn: func() { r.reads.queued = append(r.reads.queued, done) }, refuse: done})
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
	q.pending = append(q.pending, readBatch{ctx: q.seq, since: q.now, waiters: q.queued})
	q.queued = nil
	r.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, q.seq))
}

// resolve handles the answer to a round: a quorum has confirmed the leader, and index was
// committed.
func (q *readQueue) resolve(ctx []byte, index, applied uint64) {
	if len(ctx) != 8 || len(q.pending) == 0 || q.pending[0].ctx != binary.BigEndian.Uint64(ctx) {
		return
	}
	b := q.pending[0]
	q.pending = slices.Delete(q.pending, 0, 1)
	b.index = index
	q.confirmed = append(q.confirmed, b)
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
	q.queued, q.pending, q.confirmed = nil, nil, nil
}

// expire fails a round that no quorum has answered for timeout ticks. Its callers may ask another
// replica.
func (q *readQueue) expire(now, timeout uint64) {
	q.now = now
	if len(q.pending) > 0 && now > q.pending[0].since+timeout {
		q.pending[0].done(&NotLeaderError{LeaderNode: -1})
		q.pending = slices.Delete(q.pending, 0, 1)
	}
}
