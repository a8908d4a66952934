package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file has a driver's work on raft's Ready.

// readysPerTurn is how many Readys of one replica the shard carries out before it turns to the next.
const readysPerTurn = 4

// process submits the queued proposals and carries out raft's Ready. It stops after a few rounds,
// so that other replicas have their turn, and returns true if there is more to do.
func (d *driver) process() (more bool) {
	for range readysPerTurn {
		d.propose()
		if d.sleep.Asleep() && d.busy() {
			d.wake()
		}
		d.proposeConf()
		d.proposeConfirm()
		d.issueReads()

		if !d.canTakeReady() {
			break
		}
		d.ready(d.rn.Ready())
	}
	d.journal.ReleaseBacklog()

	raftHasWork := d.canTakeReady()
	confChangeDue := d.queue.HasChange() && d.view.ready
	proposalDue := !d.flow.Waits() && d.canPropose()
	return raftHasWork || proposalDue || confChangeDue
}

// canTakeReady says whether raft has a Ready, and no snapshot is being installed.
func (d *driver) canTakeReady() bool { return !d.catchUp.Installing() && d.rn.HasReady() }

// ready carries out one Ready of raft: it sends messages, and gives entries to the log and to the
// applier.
func (d *driver) ready(rd raft.Ready) {
	stateChanged := rd.SoftState != nil || rd.HardState.GetTerm() != noTerm
	if stateChanged {
		d.updateView()
	}

	afterSync := d.sendToPeers(rd.Messages)

	for i := range rd.Messages {
		m := rd.Messages[i]
		switch m.GetTo() {
		case raft.LocalAppendThread:
			// The responses are sent after the write. They also carry this replica's reports to its peers.
			if !d.confs.Votes(d.id) {
				d.lineage.TellCommit(m.Responses, d.journal.Commit())
			}
			d.caching.Tell(m.Responses, d.view.leader != raft.None)
			if sm, ok := d.sm.(ReaderAware); ok && sm.Unread() {
				quiet.MarkUnread(m.Responses, d.id)
			}
			if len(afterSync) > 0 {
				m.Responses = slices.Concat(afterSync, m.Responses)
			}
			d.appendLog(m)
		case raft.LocalApplyThread:
			d.applier.inbox.post(applyTask{machine: d.machine, entries: m.Entries, responses: m.Responses})
		}
	}

	for _, read := range rd.ReadStates {
		d.reads.Resolve(read.RequestCtx, read.Index, d.replica.applied.Load())
	}
}

// sendToPeers sends a Ready's messages for other replicas. It returns those that must wait until the Ready's write
// is durable.
func (d *driver) sendToPeers(messages []*raftpb.Message) (afterSync []*raftpb.Message) {
	for i := range messages {
		m := messages[i]
		switch {
		case raft.IsLocalMsgTarget(m.GetTo()):
		// The caller gives these to the log and to the applier.
		case m.GetType() == raftpb.MsgVote:
			// No vote is requested for a term that is not on disk here yet (Raft, figure 2). The
			// library sends the requests at once, and holds back only the candidate's own vote.
			// This could go wrong:
			//  1. The two others of three replicas vote for this one, which becomes the leader and
			//     acknowledges entries.
			//  2. A power cut takes the term from its disk.
			//  3. It wins an election in the same term again, with another log.
			//
			// The new term is in the same Ready, as an append.
			afterSync = append(afterSync, m)
		default:
			// Appends are sent before the local fsync. Only this replica's own acknowledgement of
			// its entries waits for that.
			d.lineage.OfferCommit(m, d.journal.Commit())
			d.sendOrHold(m)
		}
	}
	return afterSync
}

// updateView publishes term and leader. If this replica has lost the leadership, every request that
// still needs it gets an error.
func (d *driver) updateView() {
	st := d.rn.BasicStatus()
	old := d.view
	v := &view{term: st.GetTerm(), leader: st.Lead, leaderNode: noNode, isLeader: st.RaftState == raft.StateLeader}
	if node, ok := d.roster.NodeOf(st.Lead); ok {
		v.leaderNode = node
	}
	v.ready = old.ready && v.leadsIn(old.term)
	if *v == *old {
		return
	}

	d.lead.LeaderChanged(v.term, v.leader)
	if v.leader != raft.None {
		d.leaderKnown(old, v)
	}

	followsKnownNode := !v.isLeader && v.leaderNode > noNode
	if followsKnownNode && d.corruption.ineligible() {
		// The leader must know of corruption before it counts on this replica in a membership
		// change.
		d.reportEligibility(d.roster.Peer(v.leader, v.leaderNode))
	}

	d.publish(v)
	if old.isLeader && !v.leadsIn(old.term) {
		d.leadershipLost(old.term, v.term)
	}
}

// leaderKnown records that the view has changed from old to v, which has a leader.
func (d *driver) leaderKnown(old, v *view) {
	d.caching.LeaderKnown()
	why, from := d.succession.LeaderKnown(v.leaderNode, v.term != old.term)

	elected := v.isLeader && !old.leadsIn(v.term)
	if !elected {
		return
	}
	d.svc.changes[why].Add(1)
	if why != leadership.Startup {
		d.logger.Info("leader changed", "reason", why.String(), "from_node", from, "term", v.term)
	}
}

// publish makes v the replica's view, and reports the change to Config.OnLeader.
func (d *driver) publish(v *view) {
	d.view = v
	d.replica.view.Store(v)
	if f := d.svc.cfg.OnLeader; f != nil {
		f(d.replica, d.replica.Status())
	}
}

// leadershipLost ends this replica's work as the leader of ledTerm. The new view must be published already, because
// the errors name its leader.
func (d *driver) leadershipLost(ledTerm, currentTerm uint64) {
	d.sm.LeaderLost(ledTerm)
	d.shard.admission.Abandon(&d.flow)

	removed := currentTerm == ledTerm && !d.confs.Votes(d.id)
	if removed {
		d.roster.SendToLive(d.shard.peers, transport.KindWake, leaderLeaves)
	}

	// Queued requests fail at once. Entries in the log keep their waiters, because the next leader may commit them.
	d.queue.FailData(d.replica.notLeader())
	d.reads.Fail(d.replica.notLeader())
	d.queue.FailChanges(d.replica.notLeader())
	d.queue.FailConfirms(d.replica.notLeader())
	d.replica.waiters.LeadershipLost(proposals.Loss{
		Term: ledTerm, Now: d.tickCount, ElectionTicks: uint64(d.svc.cfg.ElectionTicks),
		Isolated: currentTerm == ledTerm && !removed, Stalled: len(d.shard.nodeHealth.Faster) > 0,
	})

	d.followers.LeadershipLost()
}
