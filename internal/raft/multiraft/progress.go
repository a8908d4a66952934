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
func (r *Replica) observeFollowers() *followers.Observation {
	o := &r.shard.observedFollowers
	v := r.view.Load()
	*o = followers.Observation{
		Now: r.tickCount, Term: v.term, Commit: r.journal.Commit(), Leads: v.isLeader,
		LogHangs: r.svc.logHangs.Load(), Conf: r.confs.Current(), Replicas: o.Replicas[:0],
	}
	if r.rn == nil {
		return o
	}

	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		o.Replicas = append(o.Replicas, followers.Replica{
			ID:         id,
			Progress:   pr,
			Ineligible: r.lead.Ineligible(id, r.tickCount),
			Damaged:    r.lead.Damaged(id, r.tickCount) || id == r.id && r.ineligible,
		})
	})
	return o
}

// followerAnswered handles a follower's answer to an append or a heartbeat.
func (r *Replica) followerAnswered(m *raftpb.Message) {
	r.lead.HeardFollower(m.GetFrom(), r.confs.Current().GetVoters())
	needsTimer := r.notices.Answered(m, r.tickCount)
	if needsTimer {
		r.shard.listNotices(r)
	}

	r.stepAnswer(m)

	if !r.followers.KeepsTimes() {
		return
	}
	if st := r.rn.BasicStatus(); st.RaftState == raft.StateLeader && m.GetTerm() == st.GetTerm() {
		r.followers.Answered(r.observeFollowers(), m.GetFrom())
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
	r.shard.post(event{replica: r, kind: evFunc, refuse: refuse, fn: func() {
		v := r.view.Load()
		if !v.isLeader {
			refuse(r.notLeader())
			return
		}
		done(v.term, r.followers.Progress(r.observeFollowers()), nil)
	}})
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
	r.shard.post(event{replica: r, kind: evFunc, refuse: refuse, fn: func() {
		v := r.view.Load()
		if !v.ready {
			refuse(r.notLeader())
			return
		}
		cs := r.confs.Current()
		done(Configuration{
			Term: v.term, Commit: r.journal.Commit(), Self: r.id,
			Voters: slices.Clone(cs.GetVoters()), Outgoing: slices.Clone(cs.GetVotersOutgoing()), Learners: slices.Clone(cs.GetLearners()),
			Progress: r.followers.Progress(r.observeFollowers()), Presumed: r.lead.Keeps(r.tickCount),
		}, nil)
	}})
}

// lagTick checks once every election timeout which voters lag, and whether this leader's own applier lags.
func (r *Replica) lagTick() {
	v := r.view.Load()
	if !v.isLeader {
		return
	}

	// A follower whose disk is as slow as this one may be two writes and two turns behind.
	grace := 2 * (r.svc.writeTicks() + r.svc.backlogTicks())
	index, due := r.followers.LagTick(v.term, r.journal.Commit(), r.tickCount, grace)
	if !due {
		return
	}
	r.lookForLag(index)

	// A hung disk that blocks the applier may stop all proposals, and only a write to the idle log reveals that.
	if r.applied.Load() < index && r.svc.cfg.Log.Stalled() == 0 {
		r.sync(r.journal.Save())
	}
}

// lookForLag reports the nodes of the voters that lack entries up to index, if they have changed since the last check.
func (r *Replica) lookForLag(index uint64) {
	nodes, changed := r.followers.CheckLag(r.observeFollowers(), index)
	if f := r.svc.cfg.OnLag; changed && f != nil {
		f(r, nodes)
	}
}

// stepAnswer gives raft a follower's answer, unless it names entries that this replica lacks.
func (r *Replica) stepAnswer(m *raftpb.Message) {
	v := r.view.Load()
	if r.lineage.IsAhead(m) {
		if v.leadsIn(m.GetTerm()) {
			r.send(lineage.Refutation(m))
		}
		return
	}

	r.step(m)
	if v.isLeader && caching.Deposes(m, v.term) {
		// The follower may have lost cached entries, and its higher term has deposed this leader, which campaigns
		// again at once. As in a leadership transfer, the others vote although they have just heard from a leader.
		r.step(&raftpb.Message{
			Type: raftpb.MsgTimeoutNow.Enum(), From: new(m.GetFrom()), To: new(r.id), Term: new(m.GetTerm()),
		})
	}
}
