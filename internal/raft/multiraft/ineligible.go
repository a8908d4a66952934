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

// record notes a follower's report, if it is about the follower's whole node.
func (n *nodeReports) record(node int32, health leadership.Health, now time.Time) {
	if health != leadership.NodeIneligible {
		return
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.heard == nil {
		n.heard = map[int32]time.Time{}
	}
	n.heard[node] = now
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
