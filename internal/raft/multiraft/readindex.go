package multiraft

// ReadIndex calls done with nil once everything that was committed before the call is applied here,
// and this replica has been the leader at some moment after the call (Raft thesis, section 6.4).
// done must not block.
func (r *Replica) ReadIndex(done func(error)) {
	if !r.view.Load().isLeader {
		done(r.notLeader())
		return
	}

	enqueue := func() { r.reads.Add(done) }
	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: done})
}

// issueReads starts a round for the queued reads, unless one is under way. It waits until the term's no-op is applied,
// because before that the leader does not know which entries are committed.
func (r *Replica) issueReads() {
	if !r.reads.HasQueued() {
		return
	}

	v := r.view.Load()
	if !v.isLeader {
		r.reads.Fail(r.notLeader())
		return
	}
	if !v.ready {
		return
	}

	if ctx, begun := r.reads.Begin(); begun {
		r.rn.ReadIndex(ctx)
	}
}
