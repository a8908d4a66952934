package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/lineage"
)

// Progress is how far a replica has come, as the leader of its Raft group sees it.
type Progress = followers.Progress

// observeFollowers returns raft's knowledge of the group's members, which is empty until the replica is open. All
// replicas of a shard use the same memory for it, so it holds until raft is stepped, or until the shard's next call.
func (d *driver) observeFollowers() *followers.Observation {
	o := &d.shard.observedFollowers
	v := d.view
	*o = followers.Observation{
		Now: d.tickCount, Term: v.term, Commit: d.journal.Commit(), Leads: v.isLeader,
		LogHangs: d.svc.logHangs.Load(), Conf: d.confs.Current(), Replicas: o.Replicas[:0],
	}
	if d.rn == nil {
		return o
	}

	d.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		o.Replicas = append(o.Replicas, followers.Replica{
			ID:         id,
			Progress:   pr,
			Ineligible: d.lead.Ineligible(id, d.tickCount),
			Damaged:    d.lead.Damaged(id, d.tickCount) || id == d.id && d.corruption.ineligible(),
		})
	})
	return o
}

// followerAnswered handles a follower's answer to an append or a heartbeat.
func (d *driver) followerAnswered(m *raftpb.Message) {
	d.lead.HeardFollower(m.GetFrom(), d.confs.Current().GetVoters())
	needsTimer := d.notices.Answered(m, d.tickCount)
	if needsTimer {
		d.shard.listNotices(d)
	}

	d.stepAnswer(m)

	if !d.followers.KeepsTimes() {
		return
	}
	if st := d.rn.BasicStatus(); st.RaftState == raft.StateLeader && m.GetTerm() == st.GetTerm() {
		d.followers.Answered(d.observeFollowers(), m.GetFrom())
	}
}

// Progress calls done with the progress of all replicas, this one included, by ascending replica
// id, and the term that it belongs to. If this replica does not lead, the error matches
// ErrNotLeader. done is called once, from a step of the shard or from the caller, and must not
// block.
func (r *Replica) Progress(done func(term uint64, all []Progress, err error)) {
	refuse := func(err error) { done(0, nil, err) }
	if !r.IsLeader() {
		refuse(r.notLeader())
		return
	}
	r.request(refuse, func(d *driver) {
		v := d.view
		if !v.isLeader {
			refuse(r.notLeader())
			return
		}
		done(v.term, d.followers.Progress(d.observeFollowers()), nil)
	})
}

// Configuration lists the members of a Raft group, as its leader has applied them.
type Configuration struct {
	Term, Commit uint64
	// Self is the leader's own replica id.
	Self uint64
	// Voters are the incoming voters if the configuration is joint. Outgoing are the old ones then.
	Voters, Outgoing, Learners []uint64
	Progress                   []Progress
	// Presumed says that silent voters may be marked as active, because no majority has answered
	// recently and their nodes are alive (rule 25). Such a voter may be fenced, or not open.
	Presumed bool
}

// Configuration calls done with the Raft group's configuration. If this replica does not lead, or
// is not ready to serve yet, the error matches ErrNotLeader. done is called once, from a step of
// the shard or from the caller, and must not block.
func (r *Replica) Configuration(done func(c Configuration, err error)) {
	refuse := func(err error) { done(Configuration{}, err) }
	if !r.Status().Ready {
		refuse(r.notLeader())
		return
	}
	r.request(refuse, func(d *driver) {
		v := d.view
		if !v.ready {
			refuse(r.notLeader())
			return
		}
		cs := d.confs.Current()
		done(Configuration{
			Term: v.term, Commit: d.journal.Commit(), Self: d.id,
			Voters: slices.Clone(cs.GetVoters()), Outgoing: slices.Clone(cs.GetVotersOutgoing()), Learners: slices.Clone(cs.GetLearners()),
			Progress: d.followers.Progress(d.observeFollowers()), Presumed: d.lead.Keeps(d.tickCount),
		}, nil)
	})
}

// lagTick checks once every election timeout which voters lag, and whether this leader's own applier lags.
func (d *driver) lagTick() {
	v := d.view
	if !v.isLeader {
		return
	}

	// A follower whose disk is as slow as this one may be two writes and two turns behind.
	grace := 2 * (d.svc.writeTicks() + d.svc.backlogTicks())
	index, due := d.followers.LagTick(v.term, d.journal.Commit(), d.tickCount, grace)
	if !due {
		return
	}
	d.lookForLag(index)

	// A hung disk that blocks the applier may stop all proposals, and only a write to the idle log reveals that.
	if d.replica.applied.Load() < index && d.svc.cfg.Log.Stalled() == 0 {
		d.sync(d.journal.Save())
	}
}

// lookForLag reports the nodes of the voters that lack entries up to index, if they have changed since the last check.
func (d *driver) lookForLag(index uint64) {
	nodes, changed := d.followers.CheckLag(d.observeFollowers(), index)
	if f := d.svc.cfg.OnLag; changed && f != nil {
		f(d.replica, nodes)
	}
}

// stepAnswer gives raft a follower's answer, unless it names entries that this replica lacks.
func (d *driver) stepAnswer(m *raftpb.Message) {
	v := d.view
	if d.lineage.IsAhead(m) {
		if v.leadsIn(m.GetTerm()) {
			d.send(lineage.Refutation(m))
		}
		return
	}

	d.step(m)
	if v.isLeader && caching.Deposes(m, v.term) {
		// The follower may have lost cached entries, and its higher term has deposed this leader, which campaigns
		// again at once. As in a leadership transfer, the others vote although they have just heard from a leader.
		d.step(&raftpb.Message{
			Type: raftpb.MsgTimeoutNow.Enum(), From: new(m.GetFrom()), To: new(d.id), Term: new(m.GetTerm()),
		})
	}
}

// prefetchEnded passes the result of a storage's prefetch to the shard.
func (r *Replica) prefetchEnded(p prefetched) {
	r.post(func(d *driver) {
		d.resumeAfter(p)
		d.store.loadNext()
	})
}

// resumeAfter has raft send again to the followers that waited for a prefetch. If the read has failed, raft tries again
// when the followers next answer a heartbeat.
func (d *driver) resumeAfter(p prefetched) {
	if damage := d.log.Damage(); damage != nil {
		d.replica.fence(damaged(d.replica.raftGroup, *damage))
		return
	}
	if !d.store.arrived(p) || !d.view.isLeader {
		return
	}

	waited := func(f followers.Replica) bool { return f.Next <= p.lo }
	d.store.offer(p, func() { d.resumeSending(waited) })
}
