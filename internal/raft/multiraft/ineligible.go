package multiraft

import (
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// nodeReports has the time at which a follower on each node has last reported that its whole node is ineligible.
type nodeReports struct {
	mu    sync.Mutex
	heard map[int32]time.Time
}

// heardEligibility records a follower's report.
func (r *Replica) heardEligibility(from Peer, health leadership.Health) {
	r.lead.HeardEligibility(from.Replica, health, r.tickCount)
	if health != leadership.NodeIneligible {
		return
	}

	reports := &r.svc.nodeReports
	reports.mu.Lock()
	defer reports.mu.Unlock()
	if reports.heard == nil {
		reports.heard = map[int32]time.Time{}
	}
	reports.heard[from.Node] = r.shard.now
}

// IneligiblePeers returns the nodes that have recently reported that they should lead nothing, in no particular order.
// Only followers report, so a node is missing if it follows no leader here.
func (s *Service) IneligiblePeers() (nodes []int32) {
	since := s.cfg.Clock.Now().Add(-leadership.ReportLifetime * s.cfg.TickInterval)
	s.nodeReports.mu.Lock()
	defer s.nodeReports.mu.Unlock()
	for node, at := range s.nodeReports.heard {
		if at.After(since) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
