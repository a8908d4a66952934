package multiraft

import (
	"slices"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// SetNodeHealth sets which nodes are degraded, and which are healthy. A node that is down is
// neither. A replica on a degraded node does not lead while the voters on healthy nodes are a
// majority (rule 26). The slices must not be changed afterwards.
func (s *Service) SetSickness(sick, sound []int32) {
	s.sickness.Store(&leadership.Sickness{Sick: sick, Sound: sound})
	s.postAll(event{kind: evSickness})
}

// nodeHealthChanged wakes the Raft groups whose leaders are degraded. All others may go on
// sleeping.
func (sh *shard) sicknessChanged() {
	sh.sickness = *sh.svc.sickness.Load()
	for _, r := range sh.replicas {
		if slices.Contains(sh.sickness.Sick, r.view.Load().leaderNode) {
			r.wake()
		}
	}
}
