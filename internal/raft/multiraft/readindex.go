package multiraft

// ReadIndex calls done with nil once everything that was committed before the call is applied here,
// and this replica has been the leader at some moment after the call (Raft thesis, section 6.4).
// done must not block.
func (r *Replica) ReadIndex(done func(error)) {
	if !r.view.Load().isLeader {
		done(r.notLeader())
		return
	}

	r.request(done, func(d *driver) { d.reads.Add(done) })
}

// issueReads starts a round for the queued reads, unless one is under way. It waits until the term's no-op is applied,
// because before that the leader does not know which entries are committed.
func (d *driver) issueReads() {
	if !d.reads.HasQueued() {
		return
	}

	v := d.view
	if !v.isLeader {
		d.reads.Fail(d.replica.notLeader())
		return
	}
	if !v.ready {
		return
	}

	if ctx, begun := d.reads.Begin(); begun {
		d.rn.ReadIndex(ctx)
	}
}
