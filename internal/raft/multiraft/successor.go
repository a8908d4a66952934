package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// HandOver transfers the leadership because this node is stopping. The replica on node gets it if it is eligible and no
// other is ahead of it. Otherwise, or if node is -1, the most advanced replica that can be reached does.
func (r *Replica) HandOver(node int32) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		r.succession.named = r.voterOn(node)
		r.act(r.lead.TransferAsked(r.observe(), noNode, leadership.Shutdown))
	}})
}

// keepEarlyPreVote remembers a pre-vote request that raft ignores because this replica still has a leader. Followers
// notice a failure at slightly different times, and the first candidate would otherwise wait for its next campaign.
func (r *Replica) keepEarlyPreVote(m *raftpb.Message) {
	if v := r.view.Load(); v.leader != raft.None && !v.isLeader {
		r.succession.earlyPreVote = m
	}
}

// answerEarlyPreVote gives raft that request again, once the leader is forgotten. To raft it is a delayed message.
func (r *Replica) answerEarlyPreVote() {
	if m := r.succession.earlyPreVote; m != nil {
		r.succession.earlyPreVote = nil
		r.step(m)
	}
}

// voterOn returns the voter on a node, or 0.
func (r *Replica) voterOn(node int32) uint64 {
	for _, m := range r.Members() {
		if m.Node == node && slices.Contains(r.confs.last().GetVoters(), m.Replica) {
			return m.Replica
		}
	}
	return 0
}
