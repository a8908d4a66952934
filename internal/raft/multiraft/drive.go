package multiraft

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// This file has a shard's work on a replica's inputs, which are events and ticks. Raft's output is in ready.go.

// handle handles one event.
func (r *Replica) handle(ev *event) {
	switch ev.kind {
	case evMessage:
		r.receive(ev)
	case evLocal:
		r.noteWritten(ev.local)
		r.stepAll(ev.local)
	case evApplied:
		r.stepAll(ev.local)
		r.setRaftApplied(ev.index)
		r.entriesApplied(ev.noopTerm)
		r.shard.admission.Applied(&r.flow, r.waiters.count(), r.shard.now)
	case evInstalled:
		r.snapshotInstalled(ev.index, ev.local)
	case evConf:
		r.hurryNotices()
		r.applyConf(ev.entry)
	case evPropose:
		r.queue = append(r.queue, ev.proposal)
	case evFunc:
		if ev.fn != nil {
			ev.fn()
		}
	}
}

// receive handles a message from another replica. It drops the message unless the member list places the sending
// replica on the node that the message came from.
func (r *Replica) receive(ev *event) {
	node, known := r.nodeOf(ev.env.From)
	if !known || node != ev.node {
		r.releaseBacklog()
		return
	}

	from := r.peer(ev.env.From, ev.node)
	switch ev.env.Kind {
	case transport.KindRaft:
		r.receiveRaft(ev.env.Raft, from)
	case transport.KindSnapStatus:
		r.snapshotReported(from.Replica, ev.env.Body)
	case transport.KindEligibility:
		r.heardEligibility(from, reportedHealth(ev.env.Body))
	case transport.KindSleep:
		r.sleepOffered(from, ev.env.Body)
	case transport.KindWake:
		r.woken(from, ev.env.Body)
	case transport.KindAllowance:
		r.receiveAllowance(from, ev.env.Body)
	case transport.KindDeltaRequest:
		from.Throttleable = r.commitsWithout(from.Replica)
		from.Congested = r.hasSendQueue(from.Replica) && !r.lostTo[from.Replica]
		delete(r.lostTo, from.Replica)
		r.sm.Receive(ev.env, from)
	default:
		r.sm.Receive(ev.env, from)
	}
}

// receiveRaft handles a message of the Raft protocol from a member.
func (r *Replica) receiveRaft(m *raftpb.Message, from Peer) {
	fromLeader := m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgSnap
	if fromLeader && m.GetTerm() >= r.hard.GetTerm() {
		r.lead.HeardLeader(from.Node, m.GetTerm())
	}

	// The first two checks fence the replica if the message shows that its log can't be trusted.
	lostEntries := r.hasLostEntries(m)
	if lostEntries {
		return
	}
	diverged := r.history.diverges(r, m)
	if diverged {
		return
	}
	answered := r.history.answersInPart(r, m)
	if answered {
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
		r.lead.HeardFollower(m.GetFrom(), r.confs.last().GetVoters())
		r.heardReaders(m)
		r.caching.answered(r, m)
		r.recordContact(m)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		r.caching.vote(r, m)
		r.learnCommit(m)
	case raftpb.MsgPreVote:
		r.keepEarlyPreVote(m)
		r.step(m)
		r.acceptCommit(m)
	default:
		r.step(m)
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
		if isVote(m) {
			r.caching.vote(r, m) // the replica's vote for itself
		} else {
			r.step(m)
		}
	}
}

// applyConf gives raft a committed membership change, and adds the resulting configuration to the
// history (confHistory).
//
// A change at or below the last snapshot is skipped. A slow applier may still come to such entries,
// but the snapshot's configuration is in force by then. Applied on top of it, an old change could
// make a voter the learner that it once was.
func (r *Replica) applyConf(e *raftpb.Entry) {
	if e.GetIndex() <= r.restored {
		r.confApplied = e.GetIndex()
		return
	}

	change, err := decodeConfChange(e)
	if err != nil {
		panic("membership change does not decode: " + err.Error()) // fences the replica
	}

	if string(change.Context) == takeOverContext {
		change = r.discardMembers(change.Changes[0])
	} else if err := r.impossible(change); err != nil { // an earlier release has proposed it
		r.logger.Error("ignoring a membership change that can't be carried out", "index", e.GetIndex(), "error", err)
		change = (&raftpb.ConfChange{NodeId: new(raft.None)}).AsV2() // raft ignores a change that names no replica
	}

	conf := r.rn.ApplyConfChange(change)
	r.confs.add(e.GetIndex(), conf)
	r.setConf(e.GetIndex(), r.confs.last())
	r.confApplied = e.GetIndex()
	r.saveCommit(e.GetIndex())
}

// encodeConfChange returns the data of a membership change's entry. It always has the transition, because the change that
// leaves a joint configuration would otherwise have no data.
func encodeConfChange(change *raftpb.ConfChangeV2) ([]byte, error) {
	return proto.Marshal(&raftpb.ConfChangeV2{Transition: change.GetTransition().Enum(), Changes: change.Changes, Context: change.Context})
}

// decodeConfChange returns the membership change of an entry in either of raft's two formats.
func decodeConfChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	if e.GetType() == raftpb.EntryConfChange {
		change := &raftpb.ConfChange{}
		err := proto.Unmarshal(e.Data, change)
		return change.AsV2(), err
	}

	change := &raftpb.ConfChangeV2{}
	err := proto.Unmarshal(e.Data, change)
	return change, err
}

// saveCommit writes down that the membership change at index is committed, unless that is on disk
// already.
//
// After a restart a replica elects by the configuration that follows from the entries which it
// knows to be committed. Suppose that all replicas know the end of a joint configuration to be
// committed, and lose that knowledge in a power cut. Then they need votes of the replicas that have
// left, whose copies have been deleted. Other entries do not need this: the next leader finds out
// that they are committed, provided that one can be elected.
func (r *Replica) saveCommit(index uint64) {
	if r.savedCommit >= index || r.hard.GetCommit() < index {
		return
	}
	r.syncHardState()
}

// syncHardState writes term, vote and commit index to disk.
func (r *Replica) syncHardState() {
	r.savedCommit = r.hard.GetCommit()
	r.svc.cfg.Log.Append(wal.Write{Group: r.logID, HardState: r.hard, Sync: true, Done: func(err error) {
		if err != nil {
			r.logRefused(err)
		}
	}})
}

// setRaftApplied records that raft has been told that entries up to index are applied. Only from
// now on may they leave memory and the log. Before a campaign raft searches the other committed
// entries for membership changes, and must be able to read them (rule 10).
func (r *Replica) setRaftApplied(index uint64) {
	r.raftApplied = max(r.raftApplied, index)
	r.log.SetApplied(r.raftApplied)

	for len(r.checkpoints) > 0 && r.checkpoints[0].index <= r.raftApplied {
		cp := r.checkpoints[0]
		r.checkpoints = slices.Delete(r.checkpoints, 0, 1)
		r.writeCheckpoint(cp)
	}
}

// entriesApplied answers the reads that waited for the entries just applied. A new leader begins to
// serve if the no-op of its term is among them. noopTerm is the term of the last empty entry among
// them, or noTerm.
func (r *Replica) entriesApplied(noopTerm uint64) {
	r.reads.applied(r.applied.Load())

	v := r.view.Load()
	becomesReady := noopTerm != noTerm && v.leadsIn(noopTerm) && !v.ready
	if !becomesReady {
		return
	}

	r.caching.leaderReady(noopTerm)
	r.sm.LeaderReady(noopTerm)
	r.svc.taken.Add(1)

	next := *v
	next.ready = true
	r.publish(&next)
}

// tick advances the replica's clock by one raft tick.
func (r *Replica) tick() {
	r.tickCount++
	r.noteTransferEnd()
	r.expireOutcomes()
	r.proposeGathered()
	r.sendHeldNotices()

	r.leadershipTick() // may put the replica to sleep
	if r.sleep.asleep {
		return
	}

	r.lagTick()
	r.quarantineTick()
	r.resigning.advance(r)
	r.resignIfLogHangs()
	r.expireSnapshots()
	r.stagingTick()
	r.grantAllowance()
	r.reads.expire(r.tickCount, uint64(2*r.svc.cfg.ElectionTicks))
}
