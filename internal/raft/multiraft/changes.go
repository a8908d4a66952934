package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/succession"
)

// The winner of an election logs and counts the leader change, so each is counted once, also if the former leader is
// dead. A leader that transfers its leadership sends the reason as the context of its MsgTimeoutNow. Raft ignores that
// context.

// LeaderChanges returns how many elections the replicas here have won for a reason, since the start.
func (s *Service) LeaderChanges(why leadership.Reason) uint64 { return s.changes[why].Load() }

// BeginShutdown makes the replicas here reject leadership transfers. They still accept those of other stopping nodes,
// because nodes that stop together would otherwise wait for each other.
func (s *Service) BeginShutdown() { s.stopping.Store(true) }

// transferOffered handles the message with which the leader transfers its leadership to this replica.
func (r *Replica) transferOffered(m *raftpb.Message, from Peer) {
	why := succession.ReasonOf(m)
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
		r.succession.Campaigns(why)
	}
}
