package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// HandOver transfers the leadership because this node is stopping. The replica on node gets it if it is eligible and
// keeps up. Otherwise, or if node is -1, the most advanced replica that can be reached does.
func (r *Replica) HandOver(node int32) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		r.succession.named = r.voterOn(node)
		r.act(r.lead.TransferAsked(r.observe(), noNode, leadership.Shutdown))
	}})
}

// plannedSuccessor returns the replica that Config.Successor names for the current leader, or 0.
//
// Followers of earlier releases campaign in the order of their ids. While there is one, the other followers do so too,
// because two replicas that campaign at the same moment split the vote.
func (r *Replica) plannedSuccessor() uint64 {
	cfg := &r.svc.cfg
	v := r.view.Load()
	if cfg.Successor == nil {
		return 0
	}

	followsIDs := func(m Member) bool {
		if m.Node == cfg.NodeID || m.Node == v.leaderNode || cfg.PeerVersion == nil {
			return false
		}
		version := cfg.PeerVersion(m.Node)
		return version != 0 && version < transport.SuccessorVersion
	}
	if !v.isLeader && slices.ContainsFunc(r.Members(), followsIDs) {
		return 0
	}
	return r.voterOn(cfg.Successor(r.raftGroup, v.leaderNode))
}

// keepEarlyPreVote remembers a pre-vote request that raft ignores because this replica still has a leader. Followers
// notice a failure at slightly different times, and the successor would otherwise have to wait for its next campaign.
func (r *Replica) keepEarlyPreVote(m raftpb.Message) {
	if v := r.view.Load(); v.leader != raft.None && !v.isLeader {
		r.succession.earlyPreVote = &m
	}
}

// answerEarlyPreVote gives raft that request again, once the leader is forgotten. To raft it is a delayed message.
func (r *Replica) answerEarlyPreVote() {
	if m := r.succession.earlyPreVote; m != nil {
		r.succession.earlyPreVote = nil
		r.step(*m)
	}
}

// voterOn returns the voter on a node, or 0.
func (r *Replica) voterOn(node int32) uint64 {
	for _, m := range r.Members() {
		if m.Node == node && slices.Contains(r.confs.last().Voters, m.Replica) {
			return m.Replica
		}
	}
	return 0
}
