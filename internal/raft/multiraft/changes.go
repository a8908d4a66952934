package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// The winner of an election logs and counts the leader change, so each is counted once, also if the former leader is
// dead. A leader that transfers its leadership sends the reason as the context of its MsgTimeoutNow. Raft ignores that
// context.

// succession is what a replica knows about the next leader change. Only the shard uses it.
type succession struct {
	from     int32             // the node of the last known leader, or noNode
	campaign leadership.Reason // why this replica would be elected
	transfer leadership.Reason // why it has last begun a transfer
	named    uint64            // the replica that HandOver has named in this term, or 0
	// earlyPreVote is the last pre-vote request that arrived while this replica followed its current leader, or nil.
	earlyPreVote *raftpb.Message
}

// LeaderChanges returns how many elections the replicas here have won for a reason, since the start.
func (s *Service) LeaderChanges(why leadership.Reason) uint64 { return s.changes[why].Load() }

// BeginShutdown makes the replicas here reject leadership transfers. They still accept those of other stopping nodes,
// because nodes that stop together would otherwise wait for each other.
func (s *Service) BeginShutdown() { s.stopping.Store(true) }

// explainTransfer adds the reason to a message that transfers the leadership.
func (r *Replica) explainTransfer(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgTimeoutNow {
		m.Context = []byte{byte(r.succession.transfer)}
	}
}

// transferOffered handles the message with which the leader transfers its leadership to this replica.
func (r *Replica) transferOffered(m *raftpb.Message, from Peer) {
	why := leadership.Unspecified
	if len(m.Context) > 0 && m.Context[0] < byte(leadership.Reasons) {
		why = leadership.Reason(m.Context[0])
	}
	if r.svc.stopping.Load() && why != leadership.Shutdown {
		return
	}
	if !r.lead.Accepts(r.observe(), m.GetFrom()) {
		r.reportEligibility(from)
		return
	}
	term := r.rn.BasicStatus().GetTerm()
	r.step(m)
	if r.rn.BasicStatus().GetTerm() > term { // Raft ignores an outdated offer.
		r.succession.campaign = why
	}
}

// noteLeader records that the view has changed from old to v, which has a leader.
func (r *Replica) noteLeader(old, v *view) {
	s := &r.succession
	if v.isLeader && (!old.isLeader || old.term != v.term) {
		r.svc.changes[s.campaign].Add(1)
		if s.campaign != leadership.Startup {
			r.logger.Info("leader changed", "reason", s.campaign.String(), "from_node", s.from, "term", v.term)
		}
	}
	if old.term != v.term {
		s.named = 0
		s.earlyPreVote = nil
	}
	s.from = v.leaderNode
	s.campaign = leadership.Timeout
}
