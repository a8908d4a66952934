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
func (d *driver) transferOffered(m *raftpb.Message, from Peer) {
	why := succession.ReasonOf(m)
	if d.svc.stopping.Load() && why != leadership.Shutdown {
		return
	}
	if !d.lead.Accepts(d.observe(), m.GetFrom()) {
		d.reportEligibility(from)
		return
	}
	term := d.rn.BasicStatus().GetTerm()
	d.step(m)
	if d.rn.BasicStatus().GetTerm() > term { // Raft ignores an outdated offer.
		d.succession.Campaigns(why)
	}
}
