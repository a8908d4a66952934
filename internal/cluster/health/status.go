package health

import (
	"maps"
	"slices"
	"time"
)

// returnTime is the ramp-up period over which a recovered node regains its leaderships.
const returnTime = 30 * time.Second

// Status is one node's assessment of cluster health. It is immutable once published.
type Status struct {
	// Degraded lists the degraded nodes, and Healthy the other live nodes. Both are sorted by id.
	Degraded []Finding
	Healthy  []int32
	// Faster lists the peers that are doing much better while this node's disk is stalled. Otherwise it is empty.
	Faster []int32
	// Delays has this node's own latencies, by stage.
	Delays [stages]time.Duration
	// CutOff means that this node is network-partitioned: a majority is unreachable, and may elect leaders without
	// its knowledge.
	CutOff bool
	// Since is when this node became degraded or network-partitioned. It is zero while it is neither.
	Since time.Time

	recovered map[int32]time.Time // when each recently degraded node recovered
}

// Unhealthy reports whether clients should leave this node, because it is degraded or network-partitioned. It
// then redirects them to other leaders at once instead of proxying their requests.
func (s *Status) Unhealthy() bool { return !s.Since.IsZero() }

// NetworkImpaired reports whether this node, self, is network-partitioned or has a degraded network. Requests
// that it forwards may never arrive.
func (s *Status) NetworkImpaired(self int32) bool {
	i := indexOf(s.Degraded, self)
	return s.CutOff || i >= 0 && s.Degraded[i].Cause == Network
}

// IsDegraded reports whether a node is degraded.
func (s *Status) IsDegraded(node int32) bool { return indexOf(s.Degraded, node) >= 0 }

// DegradedNodes returns the ids of the degraded nodes.
func (s *Status) DegradedNodes() (ids []int32) {
	for _, f := range s.Degraded {
		ids = append(ids, f.Node)
	}
	return ids
}

// Share returns the percentage of its preferred leaderships that a node should hold. returning means that it
// has recently recovered.
func (s *Status) Share(node int32, now time.Time) (percent int, returning bool) {
	at, returning := s.recovered[node]
	switch {
	case s.IsDegraded(node):
		return 0, false
	case returning:
		return min(int(100*now.Sub(at)/returnTime), 100), true
	}
	return 100, false
}

// AnyReturning reports whether any node has recently recovered from being degraded.
func (s *Status) AnyReturning() bool { return len(s.recovered) > 0 }

// follow carries Since and the recovery times over from the previous status of node self.
func (s *Status) follow(before *Status, self int32, now time.Time) {
	s.recovered = map[int32]time.Time{}
	maps.Copy(s.recovered, before.recovered)
	for _, f := range before.Degraded {
		s.recovered[f.Node] = now
	}
	// A node stays listed for several ramp-up periods, because its replicas may have to catch up first.
	maps.DeleteFunc(s.recovered, func(id int32, at time.Time) bool { return s.IsDegraded(id) || now.Sub(at) > 4*returnTime })
	switch {
	case !s.CutOff && !s.IsDegraded(self):
	case before.Since.IsZero():
		s.Since = now
	default:
		s.Since = before.Since
	}
}

// equivalent reports whether two statuses have the same effect on leaderships and clients.
func (s *Status) equivalent(other *Status) bool {
	sameHealthy := len(s.Degraded) == 0 || slices.Equal(s.Healthy, other.Healthy)
	return sameHealthy && slices.Equal(s.Faster, other.Faster) && s.CutOff == other.CutOff && slices.Equal(s.DegradedNodes(), other.DegradedNodes())
}
