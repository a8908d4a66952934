package multiraft

import (
	"slices"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// SetNodeHealth sets which nodes are degraded, and which are healthy. A node that is down is
// neither. A replica on a degraded node does not lead while the voters on healthy nodes are a
// majority (rule 26). faster has the nodes that are doing much better while this node's disk is
// stalled (rule 11). The slices must not be changed afterwards.
func (s *Service) SetNodeHealth(degraded, healthy, faster []int32) {
	s.nodeHealth.Store(&leadership.NodeHealth{Degraded: degraded, Healthy: healthy, Faster: faster})
	s.postAll(event{kind: evNodeHealth})
}

// nodeHealthChanged wakes the Raft groups whose leaders are degraded or stalled. All others may go on
// sleeping.
func (sh *shard) nodeHealthChanged() {
	sh.nodeHealth = *sh.svc.nodeHealth.Load()
	for _, d := range sh.drivers {
		v := d.view
		if slices.Contains(sh.nodeHealth.Degraded, v.leaderNode) || v.isLeader && len(sh.nodeHealth.Faster) > 0 {
			d.wake()
		}
	}
}
