package multiraft

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/lineage"
	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file has a shard's work on a replica's inputs, which are events and ticks. Raft's output is in ready.go.

// handle handles one event.
func (r *Replica) handle(ev *event) {
	switch ev.kind {
	case evMessage:
		r.receive(ev)
	case evLocal:
		r.queue.Written(ev.local)
		r.stepAll(ev.local)
	case evApplied:
		r.stepAll(ev.local)
		r.setRaftApplied(ev.index)
		r.entriesApplied(ev.noopTerm)
		r.shard.admission.Applied(&r.flow, r.waiters.Count(), r.shard.now)
	case evInstalled:
		r.snapshotInstalled(ev.index, ev.local)
	case evConf:
		r.hurryNotices()
		r.applyConf(ev.entry)
	case evPropose:
		r.queue.Add(ev.proposal)
	case evFunc:
		if ev.fn != nil {
			ev.fn()
		}
	}
}

// receive handles a message from another replica. It drops the message unless the member list places the sending
// replica on the node that the message came from.
func (r *Replica) receive(ev *event) {
	node, known := r.roster.NodeOf(ev.env.From)
	if !known || node != ev.node {
		r.journal.ReleaseBacklog()
		return
	}

	from := r.roster.Peer(ev.env.From, ev.node)
	switch ev.env.Kind {
	case transport.KindRaft:
		r.receiveRaft(ev.env.Raft, from)
	case transport.KindSnapStatus:
		outcome, ended := r.followers.SnapshotReported(from.Replica, ev.env.Body, r.tickCount)
		if ended {
			r.rn.ReportSnapshot(from.Replica, outcome)
		}
	case transport.KindEligibility:
		r.heardEligibility(from, reportedHealth(ev.env.Body))
	case transport.KindSleep:
		r.sleepOffered(from, ev.env.Body)
	case transport.KindWake:
		r.woken(from, ev.env.Body)
	case transport.KindAllowance:
		r.receiveAllowance(from, ev.env.Body)
	case transport.KindDeltaRequest:
		from.Throttleable = r.followers.CommitsWithout(r.observeFollowers(), from.Replica)
		from.Congested = r.followers.ChunksRequested(from.Replica)
		r.sm.Receive(ev.env, from)
	default:
		r.sm.Receive(ev.env, from)
	}
}

// receiveRaft handles a message of the Raft protocol from a member.
func (r *Replica) receiveRaft(m *raftpb.Message, from Peer) {
	fromLeader := m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgSnap
	if fromLeader && m.GetTerm() >= r.journal.Term() {
		r.lead.HeardLeader(from.Node, m.GetTerm())
	}

	if reason := r.lineage.Distrust(m, r.journal.Term(), r.journal.Commit()); reason != "" {
		r.fenceAsDamaged(reason)
		return
	}
	if answer := r.lineage.PartialAnswer(m, r.journal.Term(), r.journal.Commit()); answer != nil {
		r.send(answer)
		return
	}

	switch m.GetType() {
	case raftpb.MsgTimeoutNow: // the leader transfers its leadership
		r.transferOffered(m, from)
	case raftpb.MsgReadIndex:
		r.commitRequested(m.GetFrom())
	case raftpb.MsgProp, raftpb.MsgReadIndexResp, raftpb.MsgTransferLeader:
		// No replica forwards these here. A peer that does runs different software.
	case raftpb.MsgSnap:
		r.snapshotOffered(m, from)
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		r.followerAnswered(m)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		r.countVote(m)
		r.learnCommit(m)
	case raftpb.MsgPreVote:
		if v := r.view.Load(); v.leader != raft.None && !v.isLeader {
			r.succession.KeepPreVote(m)
		}
		r.step(m)
		r.learnCommit(m)
	default:
		r.step(m)
	}
}

// learnCommit adopts the commit index that a refused vote or a request for a pre-vote names, if lineage.Checker allows
// it.
//
// Package raft accepts a commit index only from a leader. So it gets an empty append, and forgets this leader at once.
// Unlike a heartbeat, that has raft check the entry's term too: raft may have replaced the entry since the last Ready.
func (r *Replica) learnCommit(m *raftpb.Message) {
	commit, ok := r.lineage.Learn(m, lineage.Standing{
		Commit: r.journal.Commit(), Votes: r.confs.Votes(r.id), Joint: r.confs.Joint(),
		HasLeader: r.view.Load().leader != raft.None,
	})
	if !ok {
		return
	}

	r.logger.Info("learned a higher commit index from a replica that is not the leader",
		"replica", m.GetFrom(), "index", commit.Index)
	r.step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(m.GetFrom()), To: new(r.id),
		Term:  new(max(commit.SenderTerm, r.rn.BasicStatus().GetTerm())),
		Index: new(commit.Index), LogTerm: new(commit.Term), Commit: new(commit.Index),
	})
	if err := r.rn.ForgetLeader(); err != nil {
		r.logger.Debug("the leader can't be forgotten", "error", err)
	}
}

// step gives raft a message. Errors mean that raft has no use for it, for example because its
// sender is unknown. Then it is dropped.
func (r *Replica) step(m *raftpb.Message) {
	err := r.rn.Step(m)
	if err == nil {
		return
	}

	routine := errors.Is(err, raft.ErrStepPeerNotFound) || errors.Is(err, raft.ErrProposalDropped)
	if !routine {
		r.logger.Debug("message refused", "type", m.GetType().String(), "error", err)
	}
}

// stepAll gives raft this replica's responses to itself.
func (r *Replica) stepAll(ms []*raftpb.Message) {
	for _, m := range ms {
		if caching.IsVote(m) {
			r.countVote(m) // the replica's vote for itself
		} else {
			r.step(m)
		}
	}
}

// applyConf gives raft a committed membership change, and adds the resulting configuration to the history.
func (r *Replica) applyConf(e *raftpb.Entry) {
	covered := r.confs.Skip(e.GetIndex())
	if covered {
		return
	}

	change, err := membership.Decode(e)
	if err != nil {
		panic("membership change does not decode: " + err.Error()) // fences the replica
	}

	steps, err := r.confs.Steps(change)
	if err != nil { // an earlier release has proposed it
		r.logger.Error("ignoring a membership change that can't be carried out", "index", e.GetIndex(), "error", err)
	}

	var conf *raftpb.ConfState
	for _, step := range steps {
		conf = r.rn.ApplyConfChange(step)
	}
	r.confs.Add(e.GetIndex(), conf)

	if r.journal.MustSave(e.GetIndex()) {
		r.sync(r.journal.Save())
	}
}

// setRaftApplied records that raft has been told that entries up to index are applied. Only from
// now on may they leave memory and the log. Before a campaign raft searches the other committed
// entries for membership changes, and must be able to read them (rule 10).
func (r *Replica) setRaftApplied(index uint64) {
	r.journal.SetApplied(index)
	r.log.SetApplied(r.journal.Applied())

	for r.journal.CheckpointDue() {
		r.writeCheckpoint(r.journal.TakeCheckpoint())
	}
}

// entriesApplied answers the reads that waited for the entries just applied. A new leader begins to
// serve if the no-op of its term is among them. noopTerm is the term of the last empty entry among
// them, or noTerm.
func (r *Replica) entriesApplied(noopTerm uint64) {
	r.reads.Applied(r.applied.Load())

	v := r.view.Load()
	becomesReady := noopTerm != noTerm && v.leadsIn(noopTerm) && !v.ready
	if !becomesReady {
		return
	}

	r.caching.LeaderReady(noopTerm)
	r.sm.LeaderReady(noopTerm)
	r.svc.taken.Add(1)

	next := *v
	next.ready = true
	r.publish(&next)
}

// tick advances the replica's clock by one raft tick.
func (r *Replica) tick() {
	r.tickCount++
	if r.succession.Transferring() && r.rn.BasicStatus().LeadTransferee == raft.None {
		r.succession.TransferEnded()
	}
	r.waiters.Tick(r.tickCount)

	// If this node's disk hangs, the followers still get the gathered proposals, which a producer with acks=0 would not
	// send again.
	r.flush(proposals.Overdue)
	r.sendHeldNotices()

	r.leadershipTick() // may put the replica to sleep
	if r.sleep.Asleep() {
		return
	}

	r.lagTick()
	r.quarantineTick()
	r.advanceResignation()
	r.resignIfLogHangs()
	r.failSnapshots(r.followers.ExpireSnapshots(r.tickCount))
	r.catchUp.Tick(r.tickCount)
	r.grantAllowance()
	r.reads.Expire(r.tickCount, uint64(2*r.svc.cfg.ElectionTicks))
}
