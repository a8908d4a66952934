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

// This file carries out raft's Ready for a replica, on its shard.

// readysPerTurn is how many Readys of one replica the shard carries out before it turns to the next.
const readysPerTurn = 4

// process submits the queued proposals and carries out raft's Ready. It stops after a few rounds,
// so that other replicas have their turn, and returns true if there is more to do.
func (r *Replica) process() (more bool) {
	for range readysPerTurn {
		r.propose()
		r.proposeConf()
		r.proposeConfirm()
		r.issueReads()

		if !r.canTakeReady() {
			break
		}
		r.ready(r.rn.Ready())
	}
	r.journal.ReleaseBacklog()

	raftHasWork := r.canTakeReady()
	confChangeDue := r.queue.HasChange() && r.view.Load().ready
	proposalDue := !r.flow.Waits() && r.canPropose()
	return raftHasWork || proposalDue || confChangeDue
}

// canTakeReady says whether raft has a Ready, and no snapshot is being installed.
func (r *Replica) canTakeReady() bool { return !r.catchUp.Installing() && r.rn.HasReady() }

// ready carries out one Ready of raft: it sends messages, and gives entries to the log and to the
// applier.
func (r *Replica) ready(rd raft.Ready) {
	stateChanged := rd.SoftState != nil || rd.HardState.GetTerm() != noTerm
	if stateChanged {
		r.updateView()
	}

	afterSync := r.sendToPeers(rd.Messages)

	for i := range rd.Messages {
		m := rd.Messages[i]
		switch m.GetTo() {
		case raft.LocalAppendThread:
			// The responses are sent after the write. They also carry this replica's reports to its peers.
			if !r.confs.Votes(r.id) {
				r.lineage.TellCommit(m.Responses, r.journal.Commit())
			}
			r.caching.Tell(m.Responses, r.view.Load().leader != raft.None)
			if sm, ok := r.sm.(ReaderAware); ok && sm.Unread() {
				quiet.MarkUnread(m.Responses, r.id)
			}
			if len(afterSync) > 0 {
				m.Responses = slices.Concat(afterSync, m.Responses)
			}
			r.appendLog(m)
		case raft.LocalApplyThread:
			r.applier.inbox.post(applyTask{replica: r, entries: m.Entries, responses: m.Responses})
		}
	}

	for _, read := range rd.ReadStates {
		r.reads.Resolve(read.RequestCtx, read.Index, r.applied.Load())
	}
}

// sendToPeers sends a Ready's messages for other replicas. It returns those that must wait until the Ready's write
// is durable.
func (r *Replica) sendToPeers(messages []*raftpb.Message) (afterSync []*raftpb.Message) {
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
			r.lineage.OfferCommit(m, r.journal.Commit())
			r.sendOrHold(m)
		}
	}
	return afterSync
}

// updateView publishes term and leader. If this replica has lost the leadership, every request that
// still needs it gets an error.
func (r *Replica) updateView() {
	st := r.rn.BasicStatus()
	old := r.view.Load()
	v := &view{term: st.GetTerm(), leader: st.Lead, leaderNode: noNode, isLeader: st.RaftState == raft.StateLeader}
	if node, ok := r.roster.NodeOf(st.Lead); ok {
		v.leaderNode = node
	}
	v.ready = old.ready && v.leadsIn(old.term)
	if *v == *old {
		return
	}

	r.lead.LeaderChanged(v.term, v.leader)
	if v.leader != raft.None {
		r.leaderKnown(old, v)
	}

	followsKnownNode := !v.isLeader && v.leaderNode > noNode
	if followsKnownNode && r.ineligible {
		// The leader must know of corruption before it counts on this replica in a membership
		// change.
		r.reportEligibility(r.roster.Peer(v.leader, v.leaderNode))
	}

	r.publish(v)
	if old.isLeader && !v.leadsIn(old.term) {
		r.leadershipLost(old.term, v.term)
	}
}

// leaderKnown records that the view has changed from old to v, which has a leader.
func (r *Replica) leaderKnown(old, v *view) {
	r.caching.LeaderKnown()
	why, from := r.succession.LeaderKnown(v.leaderNode, v.term != old.term)

	elected := v.isLeader && !old.leadsIn(v.term)
	if !elected {
		return
	}
	r.svc.changes[why].Add(1)
	if why != leadership.Startup {
		r.logger.Info("leader changed", "reason", why.String(), "from_node", from, "term", v.term)
	}
}

// publish makes v the replica's view, and reports the change to Config.OnLeader.
func (r *Replica) publish(v *view) {
	r.view.Store(v)
	if f := r.svc.cfg.OnLeader; f != nil {
		f(r, r.Status())
	}
}

// leadershipLost ends this replica's work as the leader of ledTerm. The new view must be published already, because
// the errors name its leader.
func (r *Replica) leadershipLost(ledTerm, currentTerm uint64) {
	r.sm.LeaderLost(ledTerm)
	r.shard.admission.Abandon(&r.flow)

	removed := currentTerm == ledTerm && !r.confs.Votes(r.id)
	if removed {
		r.roster.SendToLive(r.shard.peers, transport.KindWake, leaderLeaves)
	}

	// Queued requests fail at once. Entries in the log keep their waiters, because the next leader may commit them.
	r.queue.FailData(r.notLeader())
	r.reads.Fail(r.notLeader())
	r.queue.FailChanges(r.notLeader())
	r.queue.FailConfirms(r.notLeader())
	r.waiters.LeadershipLost(proposals.Loss{
		Term: ledTerm, Now: r.tickCount, ElectionTicks: uint64(r.svc.cfg.ElectionTicks),
		Isolated: currentTerm == ledTerm && !removed, Stalled: len(r.shard.nodeHealth.Faster) > 0,
	})

	r.followers.LeadershipLost()
}
