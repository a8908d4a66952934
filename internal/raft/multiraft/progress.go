package multiraft

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Progress is how far a replica has come, as the leader of its Raft group sees it.
type Progress struct {
	Member
	// Match is the last index known to be on the replica's disk.
	Match   uint64
	Learner bool
	// Active says that the leader has heard from the replica within the last election timeout.
	Active bool
	// Lags says that the replica lacks an entry that was committed up to an election timeout ago.
	Lags bool
	// Ineligible says that the replica has reported not to be able to serve everything. It would
	// refuse the leadership.
	Ineligible bool
	// Damaged says that the replica's records or its log are known to be corrupt.
	Damaged bool
	// CopyFails says that the replica failed to receive a snapshot, for example for lack of disk space, and has not
	// received one since.
	CopyFails bool
	// Heard is when the leader last heard from the replica. CaughtUp is the last time at which the
	// replica is known to have had everything that the leader had (KIP-836). Both are zero if that
	// has not happened in this term, or without RegisterOptions.KeepTimes.
	Heard, CaughtUp time.Time
}

// contact is a leader's record of a follower's answers.
type contact struct {
	heard, caughtUp time.Time
	end             uint64 // the leader's last index at heard
}

// recordContact records the time of a follower's answer, and until when the follower had caught up:
//   - It has everything that the leader has: until now.
//   - It has only the entries that the leader had at the previous answer: until that answer.
func (r *Replica) recordContact(m *raftpb.Message) {
	if r.contacts == nil {
		return
	}
	if st := r.rn.BasicStatus(); st.RaftState != raft.StateLeader || m.GetTerm() != st.GetTerm() {
		return
	}
	var match, end uint64
	known := false
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		switch id {
		case m.GetFrom():
			match = pr.Match
			known = true
		case r.id:
			end = pr.Match
		}
	})
	if !known {
		return
	}
	c := r.contacts[m.GetFrom()]
	now := r.svc.cfg.Clock.Now()
	switch {
	case match >= end:
		c.caughtUp = now
	case c.end > 0 && match >= c.end:
		c.caughtUp = c.heard
	}
	c.heard = now
	c.end = end
	r.contacts[m.GetFrom()] = c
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
		done(v.term, r.progress(), nil)
	}})
}

// progress returns the progress of all replicas. It runs on the shard, while this replica leads.
func (r *Replica) progress() []Progress {
	var all []Progress
	r.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr raftProgress) {
		p := Progress{Member: Member{Replica: id, Node: noNode}, Match: pr.Match, Learner: typ == raft.ProgressTypeLearner, Active: pr.RecentActive || id == r.id,
			Ineligible: r.lead.Ineligible(id, r.tickCount)}
		p.Lags = pr.Match < r.lag.dueIndex(r)
		p.CopyFails = r.copyFails[id]
		p.Damaged = r.lead.Damaged(id, r.tickCount) || id == r.id && r.ineligible
		if node, ok := r.nodeOf(id); ok {
			p.Node = node
		}
		if c, ok := r.contacts[id]; ok {
			p.Heard = c.heard
			p.CaughtUp = c.caughtUp
		}
		if id == r.id && r.contacts != nil {
			now := r.svc.cfg.Clock.Now()
			p.Heard = now
			p.CaughtUp = now
		}
		all = append(all, p)
	})
	slices.SortFunc(all, func(a, b Progress) int { return cmp.Compare(a.Replica, b.Replica) })
	return all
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
		cs := r.confs.last()
		done(Configuration{
			Term: v.term, Commit: r.commit.Load(), Self: r.id,
			Voters: slices.Clone(cs.GetVoters()), Outgoing: slices.Clone(cs.GetVotersOutgoing()), Learners: slices.Clone(cs.GetLearners()),
			Progress: r.progress(), Presumed: r.lead.Keeps(r.tickCount),
		}, nil)
	}})
}
