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

// This file has a driver's work on its inputs, which are events and ticks. Raft's output is in ready.go.

// handle handles one event.
func (d *driver) handle(ev *event) {
	switch ev.kind {
	case evMessage:
		d.receive(ev)
	case evLocal:
		d.queue.Written(ev.local)
		d.stepAll(ev.local)
	case evApplied:
		d.stepAll(ev.local)
		d.setRaftApplied(ev.index)
		d.entriesApplied(ev.noopTerm)
		d.shard.admission.Applied(&d.flow, d.replica.waiters.Count(), d.shard.now)
	case evInstalled:
		d.snapshotInstalled(ev.index, ev.local)
	case evConf:
		d.hurryNotices()
		d.applyConf(ev.entry)
	case evPropose:
		d.queue.Add(ev.proposal)
	case evCall:
		ev.call(d)
	}
}

// receive handles a message from another replica. It drops the message unless the member list places the sending
// replica on the node that the message came from.
func (d *driver) receive(ev *event) {
	node, known := d.roster.NodeOf(ev.env.From)
	if !known || node != ev.node {
		d.journal.ReleaseBacklog()
		return
	}

	from := d.roster.Peer(ev.env.From, ev.node)
	switch ev.env.Kind {
	case transport.KindRaft:
		d.receiveRaft(ev.env.Raft, from)
	case transport.KindSnapStatus:
		outcome, ended := d.followers.SnapshotReported(from.Replica, ev.env.Body, d.tickCount)
		if ended {
			d.rn.ReportSnapshot(from.Replica, outcome)
		}
	case transport.KindEligibility:
		health := reportedHealth(ev.env.Body)
		d.lead.HeardEligibility(from.Replica, health, d.tickCount)
		d.svc.nodeReports.record(from.Node, health, d.shard.now)
	case transport.KindSleep:
		d.sleepOffered(from, ev.env.Body)
	case transport.KindWake:
		d.woken(from, ev.env.Body)
	case transport.KindAllowance:
		d.receiveAllowance(from, ev.env.Body)
	case transport.KindDeltaRequest:
		from.Throttleable = d.followers.CommitsWithout(d.observeFollowers(), from.Replica)
		from.Congested = d.followers.ChunksRequested(from.Replica)
		d.sm.Receive(ev.env, from)
	default:
		d.sm.Receive(ev.env, from)
	}
}

// receiveRaft handles a message of the Raft protocol from a member.
func (d *driver) receiveRaft(m *raftpb.Message, from Peer) {
	fromLeader := m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgSnap
	if fromLeader && m.GetTerm() >= d.journal.Term() {
		d.lead.HeardLeader(from.Node, m.GetTerm())
	}

	if reason := d.lineage.Distrust(m, d.journal.Term(), d.journal.Commit()); reason != "" {
		d.replica.fenceAsDamaged(reason)
		return
	}
	if answer := d.lineage.PartialAnswer(m, d.journal.Term(), d.journal.Commit()); answer != nil {
		d.send(answer)
		return
	}

	switch m.GetType() {
	case raftpb.MsgTimeoutNow: // the leader transfers its leadership
		d.transferOffered(m, from)
	case raftpb.MsgReadIndex:
		d.commitRequested(m.GetFrom())
	case raftpb.MsgProp, raftpb.MsgReadIndexResp, raftpb.MsgTransferLeader:
		// No replica forwards these here. A peer that does runs different software.
	case raftpb.MsgSnap:
		d.snapshotOffered(m, from)
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		d.followerAnswered(m)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		d.countVote(m)
		d.learnCommit(m)
	case raftpb.MsgPreVote:
		if v := d.view; v.leader != raft.None && !v.isLeader {
			d.succession.KeepPreVote(m)
		}
		d.step(m)
		d.learnCommit(m)
	default:
		d.step(m)
	}
}

// learnCommit adopts the commit index that a refused vote or a request for a pre-vote names, if lineage.Checker allows
// it.
//
// Package raft accepts a commit index only from a leader. So it gets an empty append, and forgets this leader at once.
// Unlike a heartbeat, that has raft check the entry's term too: raft may have replaced the entry since the last Ready.
func (d *driver) learnCommit(m *raftpb.Message) {
	commit, ok := d.lineage.Learn(m, lineage.Standing{
		Commit: d.journal.Commit(), Votes: d.confs.Votes(d.id), Joint: d.confs.Joint(),
		HasLeader: d.view.leader != raft.None,
	})
	if !ok {
		return
	}

	d.logger.Info("learned a higher commit index from a replica that is not the leader",
		"replica", m.GetFrom(), "index", commit.Index)
	d.step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(m.GetFrom()), To: new(d.id),
		Term:  new(max(commit.SenderTerm, d.rn.BasicStatus().GetTerm())),
		Index: new(commit.Index), LogTerm: new(commit.Term), Commit: new(commit.Index),
	})
	if err := d.rn.ForgetLeader(); err != nil {
		d.logger.Debug("the leader can't be forgotten", "error", err)
	}
}

// step gives raft a message. Errors mean that raft has no use for it, for example because its
// sender is unknown. Then it is dropped.
func (d *driver) step(m *raftpb.Message) {
	err := d.rn.Step(m)
	if err == nil {
		return
	}

	routine := errors.Is(err, raft.ErrStepPeerNotFound) || errors.Is(err, raft.ErrProposalDropped)
	if !routine {
		d.logger.Debug("message refused", "type", m.GetType().String(), "error", err)
	}
}

// stepAll gives raft this replica's responses to itself.
func (d *driver) stepAll(ms []*raftpb.Message) {
	for _, m := range ms {
		if caching.IsVote(m) {
			d.countVote(m) // the replica's vote for itself
		} else {
			d.step(m)
		}
	}
}

// applyConf gives raft a committed membership change, and adds the resulting configuration to the history.
func (d *driver) applyConf(e *raftpb.Entry) {
	covered := d.confs.Skip(e.GetIndex())
	if covered {
		return
	}

	change, err := membership.Decode(e)
	if err != nil {
		panic("membership change does not decode: " + err.Error()) // fences the replica
	}

	steps, err := d.confs.Steps(change)
	if err != nil { // an earlier release has proposed it
		d.logger.Error("ignoring a membership change that can't be carried out", "index", e.GetIndex(), "error", err)
	}

	var conf *raftpb.ConfState
	for _, step := range steps {
		conf = d.rn.ApplyConfChange(step)
	}
	d.confs.Add(e.GetIndex(), conf)

	if d.journal.MustSave(e.GetIndex()) {
		d.sync(d.journal.Save())
	}
}

// setRaftApplied records that raft has been told that entries up to index are applied. Only from
// now on may they leave memory and the log. Before a campaign raft searches the other committed
// entries for membership changes, and must be able to read them (rule 10).
func (d *driver) setRaftApplied(index uint64) {
	d.journal.SetApplied(index)
	d.log.SetApplied(d.journal.Applied())

	for d.journal.CheckpointDue() {
		d.writeCheckpoint(d.journal.TakeCheckpoint())
	}
}

// entriesApplied answers the reads that waited for the entries just applied. A new leader begins to
// serve if the no-op of its term is among them. noopTerm is the term of the last empty entry among
// them, or noTerm.
func (d *driver) entriesApplied(noopTerm uint64) {
	d.reads.Applied(d.replica.applied.Load())

	v := d.view
	becomesReady := noopTerm != noTerm && v.leadsIn(noopTerm) && !v.ready
	if !becomesReady {
		return
	}

	d.caching.LeaderReady(noopTerm)
	d.sm.LeaderReady(noopTerm)
	d.svc.taken.Add(1)

	next := *v
	next.ready = true
	d.publish(&next)
}

// tick advances the replica's clock by one raft tick.
func (d *driver) tick() {
	d.tickCount++
	if d.succession.Transferring() && d.rn.BasicStatus().LeadTransferee == raft.None {
		d.succession.TransferEnded()
	}
	d.replica.waiters.Tick(d.tickCount)

	// If this node's disk hangs, the followers still get the gathered proposals, which a producer with acks=0 would not
	// send again.
	d.flush(proposals.Overdue)
	d.sendHeldNotices()

	d.leadershipTick() // may put the replica to sleep
	if d.sleep.Asleep() {
		return
	}

	d.lagTick()
	d.quarantineTick()
	d.advanceResignation()
	d.resignIfLogHangs()
	d.failSnapshots(d.followers.ExpireSnapshots(d.tickCount))
	d.catchUp.Tick(d.tickCount)
	d.grantAllowance()
	d.reads.Expire(d.tickCount, uint64(2*d.svc.cfg.ElectionTicks))
}
