// Package succession remembers a change of the leader while it is under way: why it happens, who should succeed, and
// what waits for it. Package leadership decides when one begins.
package succession

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// State is what a replica knows about the next leader change. Only the shard uses it, except for Transferring. Init
// must be the first call.
type State struct {
	from     int32             // the node of the last known leader, or roster.NoNode
	campaign leadership.Reason // why this replica would be elected
	transfer leadership.Reason // why it has last begun a transfer

	transferring atomic.Bool

	// Invariant: these two are from after the last leader of a new term became known.
	named        uint64          // see Name
	earlyPreVote *raftpb.Message // see KeepPreVote

	resignation *resignation // nil: the leader does not step down
}

// Init sets the state of a replica that has just started.
func (s *State) Init() {
	s.from = roster.NoNode
	s.campaign = leadership.Startup
}

// Campaigns says why this replica campaigns.
func (s *State) Campaigns(why leadership.Reason) { s.campaign = why }

// LeaderGone says that the leader has failed. A reason that is known already stays, because a transfer may have
// arrived just before.
func (s *State) LeaderGone() {
	if s.campaign == leadership.Timeout {
		s.campaign = leadership.LeaderLost
	}
}

// LeaderKnown ends a change: the leader is on node now. It returns why this replica has campaigned, if it has, and the
// node of the previous leader.
func (s *State) LeaderKnown(node int32, newTerm bool) (why leadership.Reason, from int32) {
	if newTerm {
		s.named = 0
		s.earlyPreVote = nil
	}

	why = s.campaign
	from = s.from
	s.campaign = leadership.Timeout
	s.from = node
	return why, from
}

// Name names the replica that a stopping leader prefers as its successor.
func (s *State) Name(replica uint64) { s.named = replica }

// Named returns that replica, or 0.
func (s *State) Named() uint64 { return s.named }

// KeepPreVote remembers a pre-vote request that raft ignores because this replica still has a leader. Followers notice
// a failure at slightly different times, and the first candidate would otherwise wait for its next campaign.
func (s *State) KeepPreVote(m *raftpb.Message) { s.earlyPreVote = m }

// TakePreVote removes that request, or returns nil. Raft answers it once it has forgotten the leader.
func (s *State) TakePreVote() *raftpb.Message {
	m := s.earlyPreVote
	s.earlyPreVote = nil
	return m
}

// TransferBegan says that raft has been asked to transfer the leadership.
func (s *State) TransferBegan(why leadership.Reason) {
	s.transfer = why
	s.transferring.Store(why.Planned())
}

// TransferEnded says that raft has finished or abandoned the transfer.
func (s *State) TransferEnded() { s.transferring.Store(false) }

// Transferring says whether a planned transfer is under way. Any goroutine may call it.
func (s *State) Transferring() bool { return s.transferring.Load() }

// Explain adds the reason to a message that transfers the leadership, as its context. Raft ignores that context.
func (s *State) Explain(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgTimeoutNow {
		m.Context = []byte{byte(s.transfer)}
	}
}

// ReasonOf returns the reason that Explain has added to a message.
func ReasonOf(m *raftpb.Message) leadership.Reason {
	if len(m.Context) == 0 || m.Context[0] >= byte(leadership.Reasons) {
		return leadership.Unspecified
	}
	return leadership.Reason(m.Context[0])
}
