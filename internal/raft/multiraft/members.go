package multiraft

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// isMember says whether a replica votes in the Raft group, or is a learner there.
func (r *Replica) isMember(replica uint64) bool {
	cs := r.confs.last()
	return slices.Contains(slices.Concat(cs.GetVoters(), cs.GetVotersOutgoing(), cs.GetLearners(), cs.GetLearnersNext()), replica)
}

// votes says whether this replica is a voter, even if only until the end of the membership change
// under way.
func (r *Replica) votes() bool {
	cs := r.confs.last()
	return slices.Contains(cs.GetVoters(), r.id) || slices.Contains(cs.GetVotersOutgoing(), r.id)
}

// impossible returns why raft can't carry out a membership change on the current configuration, nil
// if it can.
//
// Raft takes any change into the log, and panics when it is applied: on every replica, and again
// after each restart. The current configuration is the one on which a proposed change will be
// applied, because raft takes no second change before the first is applied.
func (r *Replica) impossible(cc *raftpb.ConfChangeV2) error {
	_, err := configAfter(r.confs.last(), cc)
	return err
}

// configAfter returns the configuration that a membership change leads to.
func configAfter(cs *raftpb.ConfState, cc *raftpb.ConfChangeV2) (after tracker.Config, err error) {
	c := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}
	if c.Tracker.Config, c.Tracker.Progress, err = confchange.Restore(c, cs); err != nil {
		return after, err
	}
	autoLeave, joint := cc.EnterJoint()
	switch {
	case cc.LeaveJoint():
		after, _, err = c.LeaveJoint()
	case joint:
		after, _, err = c.EnterJoint(autoLeave, cc.Changes...)
	default:
		after, _, err = c.Simple(cc.Changes...)
	}
	return after, err
}

// ConfirmWithout is like Confirm, and also informs the leader that another replica is fenced. Raft counts that replica
// as active for a while yet. So for some election timeouts the leader refuses to propose a configuration that has no
// majority without it. Changes that were proposed earlier precede Confirm's empty entry in the log.
func (r *Replica) ConfirmWithout(fenced uint64, done func(error)) {
	r.shard.post(event{replica: r, kind: evFunc, refuse: done, fn: func() {
		r.fencedPeers = slices.DeleteFunc(r.fencedPeers, func(f fencedPeer) bool { return f.until <= r.tickCount })
		r.fencedPeers = append(r.fencedPeers, fencedPeer{fenced, r.tickCount + uint64(leadership.Leniency*r.svc.cfg.ElectionTicks)})
		r.confirms = append(r.confirms, done)
	}})
}

// fencedPeer is a replica that counts as fenced until a tick.
type fencedPeer struct{ replica, until uint64 }

var errNeedsFenced = errors.New("the membership change needs the vote of a fenced replica")

// needsFenced reports whether the voters after a change would include one of fencedPeers, and would have no active
// majority without the fenced replicas.
func (r *Replica) needsFenced(cc *raftpb.ConfChangeV2) bool {
	after, _ := configAfter(r.confs.last(), cc)
	fenced, active := false, 0
	for _, p := range r.progress() {
		if _, votes := after.Voters[0][p.Replica]; !votes {
			continue
		}
		if slices.ContainsFunc(r.fencedPeers, func(f fencedPeer) bool { return f.replica == p.Replica && r.tickCount < f.until }) {
			fenced = true
		} else if p.Active {
			active++
		}
	}
	return fenced && active <= len(after.Voters[0])/2
}

// A replica can be the only one that knows that it has left the Raft group: the others may lose the
// new commit index in a power cut. Then they still need its vote. It refuses the vote if its log is
// longer than theirs, and does not stand for election itself. So it adds its commit index to each
// refusal (tellCommit). The candidate has the committed entry, because every log that can be
// elected has it, and applies the membership change (learnCommit).

// tellCommit adds the commit index and the term of its entry to refused votes, if this replica is
// no longer a voter.
func (r *Replica) tellCommit(responses []*raftpb.Message) {
	for i := range responses {
		m := responses[i]
		if !isVote(m) || !m.GetReject() {
			continue
		}
		if r.votes() {
			return
		}
		if term, err := r.store.Term(r.hard.GetCommit()); err == nil {
			m.Index, m.LogTerm = new(r.hard.GetCommit()), new(term)
		}
	}
}

// learnCommit takes the commit index from the refusal of a replica that has left the Raft group.
func (r *Replica) learnCommit(m *raftpb.Message) {
	if m.GetReject() && r.view.Load().leader == 0 {
		r.commitWithoutLeader(m.GetFrom(), m.GetTerm(), m.GetIndex(), m.GetLogTerm())
	}
}

// The replica with the longest log can also be the only one that does not know of a committed change. It refuses its
// vote, and can't be elected itself: it believes that it is a learner, or asks for the votes of a joint configuration
// that has ended. So a request for a pre-vote names the candidate's commit index (offerCommit), and such a replica
// adopts that index (acceptCommit).

// offerCommit adds the commit index to a request for a pre-vote, and the term of its entry as the
// RejectHint. A corrupt log refuses writes before the replica is fenced, so it may still have an
// entry that the committed one has replaced.
func (r *Replica) offerCommit(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgPreVote || r.log.Damage() != nil {
		return
	}
	if term, err := r.store.Term(r.hard.GetCommit()); err == nil {
		m.Commit, m.RejectHint = new(r.hard.GetCommit()), new(term)
	}
}

// acceptCommit adopts the commit index of a pre-vote request, if this replica is no voter, or is in a joint
// configuration and has no leader. Other voters do not, because it would end their own campaigns. A learner does not
// wait until it has no leader: it has no election timeout at which to forget a silent leader.
func (r *Replica) acceptCommit(m *raftpb.Message) {
	if joint := len(r.confs.last().GetVotersOutgoing()) > 0; !r.votes() || joint && r.view.Load().leader == 0 {
		r.commitWithoutLeader(m.GetFrom(), m.GetTerm()-1, m.GetCommit(), m.GetRejectHint()) // a pre-vote carries the candidate's next term
	}
}

// commitWithoutLeader commits the entry at index if it has entryTerm. The replica from, which is in
// term, knows it to be committed. This replica moves on to that term, because the leader of an
// earlier one may lack the entry.
//
// Package raft accepts a commit index only from a leader. So it gets an empty append, and forgets
// this leader at once. Unlike a heartbeat, that has raft check the entry's term too: raft may have
// replaced the entry since the last Ready.
func (r *Replica) commitWithoutLeader(from, term, index, entryTerm uint64) {
	if index <= r.hard.GetCommit() {
		return
	}
	if own, err := r.store.Term(index); err != nil || own != entryTerm {
		return
	}
	r.logger.Info("learned a higher commit index from a replica that is not the leader", "replica", from, "index", index)
	r.step(&raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(from), To: new(r.id), Term: new(max(term, r.rn.BasicStatus().GetTerm())),
		Index: new(index), LogTerm: new(entryTerm), Commit: new(index)})
	if err := r.rn.ForgetLeader(); err != nil {
		r.logger.Debug("the leader can't be forgotten", "error", err)
	}
}
