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
	r.post(func(d *driver) { d.act(d.lead.TransferAsked(d.observe(), node, why)) })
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
	r.post(func(d *driver) {
		d.succession.Name(d.roster.VoterOn(node, d.confs.Current().GetVoters()))
		d.act(d.lead.TransferAsked(d.observe(), noNode, leadership.Shutdown))
	})
}

// StepDown ends the leadership of a corrupt replica that can't be repaired while it leads. It is needed if the only
// possible successors are voters that a leadership transfer never chooses: voters on ineligible nodes, and voters that
// are leaving the group. These voters campaign before a corrupt replica does. Without an intact voter that keeps up, it
// does nothing.
//
// A successor may need this replica's vote, and gets that vote only if it has the whole log. So the leader first pauses
// proposals until the successor has caught up, for two election timeouts at most.
func (r *Replica) StepDown() {
	r.post((*driver).resign)
}

// resign is StepDown on the shard.
func (d *driver) resign() {
	st := d.rn.BasicStatus()
	if st.RaftState != raft.StateLeader || d.succession.Resigning() {
		return
	}

	o := d.observeFollowers()
	o.Commit = st.GetCommit() // it may be ahead of the last Ready
	successor, ok := d.followers.Successor(o)
	if !ok {
		return
	}

	d.flush(proposals.Final)
	deadline := d.tickCount + uint64(2*d.svc.cfg.ElectionTicks)
	d.succession.Resign(st.GetTerm(), successor, deadline)
	d.advanceResignation()
}

// resignIfLogHangs makes an outpaced leader whose log hangs step down, once the others have committed an entry without
// it. The leader can't apply that entry, and a leadership transfer never chooses voters on ineligible nodes (rule 11).
func (d *driver) resignIfLogHangs() {
	if !d.svc.logHangs.Load() || !d.view.isLeader || !d.observe().Outpaced() {
		return
	}
	if own, ok := d.observeFollowers().Of(d.id); ok && own.Match < d.journal.Commit() {
		d.resign()
		return
	}
	// An applier that hangs too may hold all proposals back. An empty entry then shows whether the others can commit.
	// At most one such entry is proposed: either it stays uncommitted, or it is committed without this replica, which
	// then resigns above.
	if last, settled := d.settled(); !settled && last == d.journal.Commit() {
		d.step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(d.id), Entries: []*raftpb.Entry{{}}})
	}
}

// advanceResignation makes the leader step down once succession.State says so.
func (d *driver) advanceResignation() {
	if !d.succession.Resigning() {
		return
	}

	st := d.rn.BasicStatus()
	successor, stepsDown := d.succession.Advance(d.observeFollowers(), succession.Leader{
		Leads: st.RaftState == raft.StateLeader, Term: st.GetTerm(), Transferring: st.LeadTransferee != raft.None,
		Unfit: d.corruption.ineligible() || d.svc.logHangs.Load(), LastIndex: d.log.LastIndex(),
	})
	if !stepsDown {
		return
	}

	d.roster.SendToLive(d.shard.peers, transport.KindWake, leaderLeaves)
	// Package raft has no call for this. An answer of a later term deposes a leader.
	laterTerm := st.GetTerm() + 1
	d.step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(successor), To: new(d.id), Term: &laterTerm})
}

// SetIneligible sets whether this replica is ineligible to lead because of its state machine's
// health. It takes effect on the shard.
func (r *Replica) SetIneligible(ineligible bool) {
	r.post(func(d *driver) {
		changed := d.corruption.setIneligible(ineligible)
		if changed {
			d.healthChanged()
		}
	})
}

// SetIneligible says whether no replica of this node should lead, because its disk is full. They
// still append entries of other leaders, as long as the reserved space lasts. It takes effect on
// the shards, and for replicas that are registered later.
func (s *Service) SetIneligible(ineligible bool) {
	if s.ineligible.Swap(ineligible) == ineligible {
		return
	}
	for _, r := range s.Replicas() {
		r.post(func(d *driver) {
			if !d.corruption.ineligible() { // a corrupt replica stays so, and its wait for a leader must not start over
				d.healthChanged()
			}
		})
	}
}

func (d *driver) healthChanged() { d.act(d.lead.HealthChanged(d.observe())) }

func (d *driver) health() leadership.Health {
	switch {
	case d.corruption.ineligible():
		return leadership.Damaged
	case d.svc.ineligible.Load():
		return leadership.NodeIneligible
	case d.svc.logHangs.Load():
		return leadership.LogHangs
	}
	return leadership.Eligible
}

// reportEligibility tells another replica whether this one is eligible to lead (0), on an
// ineligible node (1) or corrupt (2).
func (d *driver) reportEligibility(to Peer) {
	ineligible := byte(0)
	switch d.health() {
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
func (d *driver) replaceLeader(node int32) {
	if d.view.leaderNode != node {
		return
	}

	decision := d.lead.LeaderGone(d.observe(), node)
	if decision.Do == leadership.Nothing {
		return
	}

	d.succession.LeaderGone()
	d.act(decision)
	if !decision.Do.Has(leadership.Campaign) {
		if early := d.succession.TakePreVote(); early != nil {
			d.step(early) // to raft it is a delayed message
		}
	}
	d.shard.activate(d)
}

// leadershipTick asks package leadership what to do at this tick, and does it. Usually that is to tick raft.
func (d *driver) leadershipTick() {
	o := d.observe()
	last, settled := d.settled()
	o.LastIndex = last
	o.Busy = !settled || d.busy()
	o.WriteTicks = d.svc.writeTicks()
	o.NeverSleeps = d.followers.KeepsTimes()
	decision := d.lead.Tick(o)
	if decision.Do.Has(leadership.Campaign) {
		d.logger.Warn("no leader for a long time: standing for election although others should lead",
			"sound", !d.corruption.ineligible())
	}
	d.act(decision)
	if d.sleep.Asleep() {
		return
	}
	d.act(d.lead.AfterTick(d.observe()))
}

var roles = [...]leadership.Role{
	raft.StateFollower: leadership.Follower, raft.StatePreCandidate: leadership.PreCandidate,
	raft.StateCandidate: leadership.Candidate, raft.StateLeader: leadership.Leader,
}

// observe returns the replica's situation. All replicas of a shard use the same memory for it, so
// it holds until the shard's next call.
func (d *driver) observe() *leadership.Observation {
	o, v, cs, st := &d.shard.observed, d.view, d.confs.Current(), d.rn.BasicStatus()
	*o = leadership.Observation{
		Now: d.tickCount, Health: d.health(),
		Term: v.term, Leader: v.leader, Leads: v.isLeader, Serves: v.ready,
		Role: roles[st.RaftState], Transferring: st.LeadTransferee != raft.None,
		Voters: cs.GetVoters(), Joint: len(cs.GetVotersOutgoing()) > 0,
		Members: d.roster.Members(), Nodes: d.shard.peers, NodeHealth: d.shard.nodeHealth, Others: o.Others[:0],
	}
	if !v.isLeader {
		return o
	}

	o.Successor = d.succession.Named()
	d.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id != d.id {
			o.Others = append(o.Others, leadership.Progress{
				Replica: id, Match: pr.Match, Learner: typ == raft.ProgressTypeLearner,
				Active: pr.RecentActive, Replicating: pr.State == tracker.StateReplicate,
			})
		}
	})
	return o
}

// act carries out a decision about the last observation.
func (d *driver) act(decision leadership.Decision) {
	o := &d.shard.observed
	peer := func(replica uint64) Peer {
		node, _ := o.NodeOf(replica)
		return d.roster.Peer(replica, node)
	}
	if decision.Do.Has(leadership.WakeLeader) {
		peer(o.Leader).Send(transport.KindWake, nil)
	}
	if decision.Do.Has(leadership.KeepFollowers) {
		for _, id := range o.Voters {
			if id != d.id && o.StateOf(id) == leadership.Alive {
				d.step(&raftpb.Message{
					Type: raftpb.MsgHeartbeatResp.Enum(), From: new(id), To: new(d.id), Term: new(o.Term),
				})
			}
		}
	}
	if decision.Do.Has(leadership.Tick) {
		d.rn.Tick()
	}
	if decision.Do.Has(leadership.ForgetLeader) {
		if err := d.rn.ForgetLeader(); err != nil {
			d.logger.Debug("the leader can't be forgotten", "error", err)
		}
	}
	if decision.Do.Has(leadership.Campaign) {
		if err := d.rn.Campaign(); err != nil {
			d.logger.Debug("campaign refused", "error", err)
		}
	}
	if decision.Do.Has(leadership.Depose) {
		d.succession.Campaigns(leadership.Degraded)
		// Package raft has no call for this. It is the message with which a leader transfers
		// leadership.
		d.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(o.Leader), To: new(d.id), Term: new(o.Term)})
	}
	if decision.Do.Has(leadership.Transfer) {
		d.beginTransfer(decision.To, decision.Why)
	}
	if decision.Do.Has(leadership.ReportIneligible) {
		if to := peer(o.Leader); to.Node >= 0 {
			d.reportEligibility(to)
		}
	}
	if decision.Do.Has(leadership.Sleep) {
		body := quiet.Offer(o.Term, o.LastIndex)
		for _, p := range o.Others {
			if o.StateOf(p.Replica) == leadership.Alive {
				peer(p.Replica).Send(transport.KindSleep, body)
			}
		}
		d.lookForLag(o.LastIndex)
		d.fallAsleep()
	}
}

// beginTransfer starts a leadership transfer. After a planned one this node forwards the proposals that still wait for
// admission. Otherwise it may be unable to, so they are proposed first, although they delay other topics.
//
// Delayed proposals always go first. They are many and old, so forwarding them would take long, and later ones of their
// producers could reach the next leader before them. They pass through the mailbox, and so the transfer must too.
func (d *driver) beginTransfer(to uint64, why leadership.Reason) {
	sm, delays := d.sm.(Delaying)
	released := delays && sm.ReleaseDelayed()
	if !released {
		d.transferAfterProposals(to, why, !why.Planned())
		return
	}

	term := d.view.term
	d.replica.post(func(d *driver) {
		if st := d.rn.BasicStatus(); st.RaftState == raft.StateLeader && st.GetTerm() == term {
			d.transferAfterProposals(to, why, true)
		}
	})
}

// transferAfterProposals proposes the gathered proposals, or all of them, and then has raft transfer the leadership.
func (d *driver) transferAfterProposals(to uint64, why leadership.Reason, all bool) {
	if all {
		d.flush(proposals.Final)
	} else {
		d.flush(proposals.Overdue)
	}

	d.rn.TransferLeader(to)
	d.succession.TransferBegan(why)
}
