package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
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
	if node, ok := r.nodeOf(replica); ok {
		r.TransferFor(leadership.Reassignment, node)
	}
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
	if st.RaftState != raft.StateLeader || r.resigning != nil {
		return
	}
	for _, p := range r.progress() {
		if p.Replica != r.id && p.Active && !p.Learner && !p.Damaged && p.Match >= st.GetCommit() {
			r.proposeAll()
			r.resigning = &resignation{term: st.GetTerm(), successor: p.Replica, at: r.tickCount + uint64(2*r.svc.cfg.ElectionTicks)}
			r.resigning.advance(r)
			return
		}
	}
}

// resignIfLogHangs makes an outpaced leader whose log hangs step down, once the others have committed an entry without
// it. The leader can't apply that entry, and a leadership transfer never chooses voters on ineligible nodes (rule 11).
func (r *Replica) resignIfLogHangs() {
	if !r.svc.logHangs.Load() || !r.view.Load().isLeader || !r.observe().Outpaced() {
		return
	}
	lacksCommitted := func(p Progress) bool { return p.Replica == r.id && p.Match < r.commit.Load() }
	if slices.ContainsFunc(r.progress(), lacksCommitted) {
		r.resign()
		return
	}
	// An applier that hangs too may hold all proposals back. An empty entry then shows whether the others can commit.
	// At most one such entry is proposed: either it stays uncommitted, or it is committed without this replica, which
	// then resigns above.
	if last, settled := r.settled(); !settled && last == r.commit.Load() {
		r.step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(r.id), Entries: []*raftpb.Entry{{}}})
	}
}

// probeLog writes to an idle log if the leader has not applied the entry at due. A hung disk that
// blocks the applier may stop all proposals, and only a write reveals that it hangs.
func (r *Replica) probeLog(due uint64) {
	if r.applied.Load() < due && r.svc.cfg.Log.Stalled() == 0 {
		r.syncHardState()
	}
}

// resignation is a StepDown under way.
type resignation struct {
	term, successor uint64
	at              uint64 // the tick at which the leader stops waiting for the successor
}

// advance makes the leader step down once the successor has the whole log, or the wait has expired. It cancels the
// resignation if that is no longer needed. g may be nil.
func (g *resignation) advance(r *Replica) {
	if g == nil {
		return
	}
	st := r.rn.BasicStatus()
	if !r.ineligible && !r.svc.logHangs.Load() || st.RaftState != raft.StateLeader || st.GetTerm() != g.term || st.LeadTransferee != raft.None {
		r.resigning = nil
		return
	}
	last, _ := r.settled()
	complete := func(p Progress) bool { return p.Replica == g.successor && p.Match >= last }
	if r.tickCount < g.at && !slices.ContainsFunc(r.progress(), complete) {
		return
	}
	r.resigning = nil
	r.announceStepDown()
	// Package raft has no call for this. An answer of a later term deposes a leader.
	r.step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(g.successor), To: new(r.id), Term: new(st.GetTerm() + 1)})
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
	if d := r.lead.LeaderGone(r.observe(), node); d.Do != leadership.Nothing {
		if r.succession.campaign == leadership.Timeout { // A transfer may have arrived just before.
			r.succession.campaign = leadership.LeaderLost
		}
		r.act(d)
		if !d.Do.Has(leadership.Campaign) {
			r.answerEarlyPreVote()
		}
		r.shard.activate(r)
	}
}

// leadershipTick asks package leadership what to do at this tick, and does it. Usually that is to tick raft.
func (r *Replica) leadershipTick() {
	o := r.observe()
	last, settled := r.settled()
	o.LastIndex = last
	o.Busy = !settled || r.busy()
	o.WriteTicks = r.svc.writeTicks()
	o.NeverSleeps = r.contacts != nil // the times of the followers' answers are recorded
	d := r.lead.Tick(o)
	if d.Do.Has(leadership.Campaign) {
		r.logger.Warn("no leader for a long time: standing for election although others should lead",
			"sound", !r.ineligible)
	}
	if r.act(d); r.sleep.asleep {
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
	o, v, cs, st := &r.shard.observed, r.view.Load(), r.confs.last(), r.rn.BasicStatus()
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

	o.Successor = r.succession.named
	r.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr raftProgress) {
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
		return r.peer(replica, node)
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
		r.succession.campaign = leadership.Degraded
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
		body := sleepBody(o.Term, o.LastIndex)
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
		r.proposeAll()
	} else {
		r.proposeGathered()
	}

	r.succession.transfer = why
	r.rn.TransferLeader(to)
	r.transferring.Store(why.Planned())
}

// noteTransferEnd clears Status.Transferring once raft has finished or abandoned the transfer.
func (r *Replica) noteTransferEnd() {
	if r.transferring.Load() && r.rn.BasicStatus().LeadTransferee == raft.None {
		r.transferring.Store(false)
	}
}
