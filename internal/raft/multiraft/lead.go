package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/multiraft/succession"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Package leadership decides which replica may lead. This file shows it a replica's situation, and
// carries its decisions out.

// TransferLeadership transfers the leadership to the replica on a node, or, if node is -1, to the
// most advanced one that can be reached. It does nothing on a follower. Raft aborts a transfer that
// takes longer than an election timeout.
func (r *Replica) TransferLeadership(node int32) { r.TransferFor(leadership.Requested, node) }

// TransferFor is TransferLeadership with the reason that the successor logs and counts.
func (r *Replica) TransferFor(why leadership.Reason, node int32) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() { r.act(r.lead.TransferAsked(r.observe(), node, why)) }})
}

// TransferTo transfers the leadership to a replica during a reassignment, as TransferLeadership does to a node.
func (r *Replica) TransferTo(replica uint64) {
	if node, ok := r.roster.NodeOf(replica); ok {
		r.TransferFor(leadership.Reassignment, node)
	}
}

// HandOver transfers the leadership because this node is stopping. The replica on node gets it if it is eligible and no
// other is ahead of it. Otherwise, or if node is -1, the most advanced replica that can be reached does.
func (r *Replica) HandOver(node int32) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		r.succession.Name(r.roster.VoterOn(node, r.confs.Current().GetVoters()))
		r.act(r.lead.TransferAsked(r.observe(), noNode, leadership.Shutdown))
	}})
}

// StepDown ends the leadership of a corrupt replica that can't be repaired while it leads. It is needed if the only
// possible successors are voters that a leadership transfer never chooses: voters on ineligible nodes, and voters that
// are leaving the group. These voters campaign before a corrupt replica does. Without an intact voter that keeps up, it
// does nothing.
//
// A successor may need this replica's vote, and gets that vote only if it has the whole log. So the leader first pauses
// proposals until the successor has caught up, for two election timeouts at most.
func (r *Replica) StepDown() {
	r.shard.post(event{replica: r, kind: evFunc, fn: r.resign})
}

// resign is StepDown on the shard.
func (r *Replica) resign() {
	st := r.rn.BasicStatus()
	if st.RaftState != raft.StateLeader || r.succession.Resigning() {
		return
	}

	o := r.observeFollowers()
	o.Commit = st.GetCommit() // it may be ahead of the last Ready
	successor, ok := r.followers.Successor(o)
	if !ok {
		return
	}

	r.flush(proposals.Final)
	deadline := r.tickCount + uint64(2*r.svc.cfg.ElectionTicks)
	r.succession.Resign(st.GetTerm(), successor, deadline)
	r.advanceResignation()
}

// resignIfLogHangs makes an outpaced leader whose log hangs step down, once the others have committed an entry without
// it. The leader can't apply that entry, and a leadership transfer never chooses voters on ineligible nodes (rule 11).
func (r *Replica) resignIfLogHangs() {
	if !r.svc.logHangs.Load() || !r.view.Load().isLeader || !r.observe().Outpaced() {
		return
	}
	if own, ok := r.observeFollowers().Of(r.id); ok && own.Match < r.journal.Commit() {
		r.resign()
		return
	}
	// An applier that hangs too may hold all proposals back. An empty entry then shows whether the others can commit.
	// At most one such entry is proposed: either it stays uncommitted, or it is committed without this replica, which
	// then resigns above.
	if last, settled := r.settled(); !settled && last == r.journal.Commit() {
		r.step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(r.id), Entries: []*raftpb.Entry{{}}})
	}
}

// advanceResignation makes the leader step down once succession.State says so.
func (r *Replica) advanceResignation() {
	if !r.succession.Resigning() {
		return
	}

	st := r.rn.BasicStatus()
	successor, stepsDown := r.succession.Advance(r.observeFollowers(), succession.Leader{
		Leads: st.RaftState == raft.StateLeader, Term: st.GetTerm(), Transferring: st.LeadTransferee != raft.None,
		Unfit: r.ineligible || r.svc.logHangs.Load(), LastIndex: r.log.LastIndex(),
	})
	if !stepsDown {
		return
	}

	r.roster.SendToLive(r.shard.peers, transport.KindWake, leaderLeaves)
	// Package raft has no call for this. An answer of a later term deposes a leader.
	laterTerm := st.GetTerm() + 1
	r.step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(successor), To: new(r.id), Term: &laterTerm})
}

// SetIneligible sets whether this replica is ineligible to lead because of its state machine's
// health. It takes effect on the shard.
func (r *Replica) SetIneligible(ineligible bool) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		if r.ineligible != ineligible {
			r.ineligible = ineligible
			r.healthChanged()
		}
	}})
}

// SetIneligible says whether no replica of this node should lead, because its disk is full. They
// still append entries of other leaders, as long as the reserved space lasts. It takes effect on
// the shards, and for replicas that are registered later.
func (s *Service) SetIneligible(ineligible bool) {
	if s.ineligible.Swap(ineligible) == ineligible {
		return
	}
	for _, r := range s.Replicas() {
		r.shard.post(event{replica: r, kind: evFunc, fn: func() {
			if !r.ineligible { // a corrupt replica stays so, and its wait for a leader must not start over
				r.healthChanged()
			}
		}})
	}
}

func (r *Replica) healthChanged() { r.act(r.lead.HealthChanged(r.observe())) }

func (r *Replica) health() leadership.Health {
	switch {
	case r.ineligible:
		return leadership.Damaged
	case r.svc.ineligible.Load():
		return leadership.NodeIneligible
	case r.svc.logHangs.Load():
		return leadership.LogHangs
	}
	return leadership.Eligible
}

// reportEligibility tells another replica whether this one is eligible to lead (0), on an
// ineligible node (1) or corrupt (2).
func (r *Replica) reportEligibility(to Peer) {
	ineligible := byte(0)
	switch r.health() {
	case leadership.NodeIneligible, leadership.LogHangs:
		ineligible = 1
	case leadership.Damaged:
		ineligible = 2
	}
	to.Send(transport.KindEligibility, []byte{ineligible})
}

// reportedHealth decodes the message of reportEligibility.
func reportedHealth(body []byte) leadership.Health {
	switch {
	case len(body) != 1 || body[0] == 0:
		return leadership.Eligible
	case body[0] == 2:
		return leadership.Damaged
	}
	return leadership.NodeIneligible
}

// replaceLeader starts a failover if this replica's leader was on a node that has died, or whose
// replica has stopped leading.
func (r *Replica) replaceLeader(node int32) {
	if r.view.Load().leaderNode != node {
		return
	}

	d := r.lead.LeaderGone(r.observe(), node)
	if d.Do == leadership.Nothing {
		return
	}

	r.succession.LeaderGone()
	r.act(d)
	if !d.Do.Has(leadership.Campaign) {
		if early := r.succession.TakePreVote(); early != nil {
			r.step(early) // to raft it is a delayed message
		}
	}
	r.shard.activate(r)
}

// leadershipTick asks package leadership what to do at this tick, and does it. Usually that is to tick raft.
func (r *Replica) leadershipTick() {
	o := r.observe()
	last, settled := r.settled()
	o.LastIndex = last
	o.Busy = !settled || r.busy()
	o.WriteTicks = r.svc.writeTicks()
	o.NeverSleeps = r.followers.KeepsTimes()
	d := r.lead.Tick(o)
	if d.Do.Has(leadership.Campaign) {
		r.logger.Warn("no leader for a long time: standing for election although others should lead",
			"sound", !r.ineligible)
	}
	if r.act(d); r.sleep.Asleep() {
		return
	}
	r.act(r.lead.AfterTick(r.observe()))
}

var roles = [...]leadership.Role{
	raft.StateFollower: leadership.Follower, raft.StatePreCandidate: leadership.PreCandidate,
	raft.StateCandidate: leadership.Candidate, raft.StateLeader: leadership.Leader,
}

// observe returns the replica's situation. All replicas of a shard use the same memory for it, so
// it holds until the shard's next call.
func (r *Replica) observe() *leadership.Observation {
	o, v, cs, st := &r.shard.observed, r.view.Load(), r.confs.Current(), r.rn.BasicStatus()
	*o = leadership.Observation{
		Now: r.tickCount, Health: r.health(),
		Term: v.term, Leader: v.leader, Leads: v.isLeader, Serves: v.ready,
		Role: roles[st.RaftState], Transferring: st.LeadTransferee != raft.None,
		Voters: cs.GetVoters(), Joint: len(cs.GetVotersOutgoing()) > 0,
		Members: r.Members(), Nodes: r.shard.peers, NodeHealth: r.shard.nodeHealth, Others: o.Others[:0],
	}
	if !v.isLeader {
		return o
	}

	o.Successor = r.succession.Named()
	r.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id != r.id {
			o.Others = append(o.Others, leadership.Progress{
				Replica: id, Match: pr.Match, Learner: typ == raft.ProgressTypeLearner,
				Active: pr.RecentActive, Replicating: pr.State == tracker.StateReplicate,
			})
		}
	})
	return o
}

// act carries out a decision about the last observation.
func (r *Replica) act(d leadership.Decision) {
	o := &r.shard.observed
	peer := func(replica uint64) Peer {
		node, _ := o.NodeOf(replica)
		return r.roster.Peer(replica, node)
	}
	if d.Do.Has(leadership.WakeLeader) {
		peer(o.Leader).Send(transport.KindWake, nil)
	}
	if d.Do.Has(leadership.KeepFollowers) {
		for _, id := range o.Voters {
			if id != r.id && o.StateOf(id) == leadership.Alive {
				r.step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(id), To: new(r.id), Term: new(o.Term)})
			}
		}
	}
	if d.Do.Has(leadership.Tick) {
		r.rn.Tick()
	}
	if d.Do.Has(leadership.ForgetLeader) {
		if err := r.rn.ForgetLeader(); err != nil {
			r.logger.Debug("the leader can't be forgotten", "error", err)
		}
	}
	if d.Do.Has(leadership.Campaign) {
		if err := r.rn.Campaign(); err != nil {
			r.logger.Debug("campaign refused", "error", err)
		}
	}
	if d.Do.Has(leadership.Depose) {
		r.succession.Campaigns(leadership.Degraded)
		// Package raft has no call for this. It is the message with which a leader transfers
		// leadership.
		r.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(o.Leader), To: new(r.id), Term: new(o.Term)})
	}
	if d.Do.Has(leadership.Transfer) {
		r.beginTransfer(d.To, d.Why)
	}
	if d.Do.Has(leadership.ReportIneligible) {
		if to := peer(o.Leader); to.Node >= 0 {
			r.reportEligibility(to)
		}
	}
	if d.Do.Has(leadership.Sleep) {
		body := quiet.Offer(o.Term, o.LastIndex)
		for _, p := range o.Others {
			if o.StateOf(p.Replica) == leadership.Alive {
				peer(p.Replica).Send(transport.KindSleep, body)
			}
		}
		r.lookForLag(o.LastIndex)
		r.fallAsleep()
	}
}

// beginTransfer starts a leadership transfer. After a planned one this node forwards the proposals that still wait for
// admission. Otherwise it may be unable to, so they are proposed first, although they delay other topics.
//
// Delayed proposals always go first. They are many and old, so forwarding them would take long, and later ones of their
// producers could reach the next leader before them. They pass through the mailbox, and so the transfer must too.
func (r *Replica) beginTransfer(to uint64, why leadership.Reason) {
	sm, delays := r.sm.(Delaying)
	released := delays && sm.ReleaseDelayed()
	if !released {
		r.transferAfterProposals(to, why, !why.Planned())
		return
	}

	term := r.view.Load().term
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		if st := r.rn.BasicStatus(); st.RaftState == raft.StateLeader && st.GetTerm() == term {
			r.transferAfterProposals(to, why, true)
		}
	}})
}

// transferAfterProposals proposes the gathered proposals, or all of them, and then has raft transfer the leadership.
func (r *Replica) transferAfterProposals(to uint64, why leadership.Reason, all bool) {
	if all {
		r.flush(proposals.Final)
	} else {
		r.flush(proposals.Overdue)
	}

	r.rn.TransferLeader(to)
	r.succession.TransferBegan(why)
}
