package request

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/health"
)

// Health is the part of a node's Cluster that knows degraded nodes.
type Health interface {
	// Health returns the latest health status. It is never nil, and takes no lock.
	Health() *health.Status
	// LeadsAny says whether a node is known to lead any Raft group.
	LeadsAny(node int32) bool
}

// Healthy reports whether a node is reachable and not degraded. A request waits only for healthy nodes, unless it needs
// a partition that an unhealthy node leads.
func Healthy(c Cluster, node int32) bool { return c.Live(node) && !c.Health().IsDegraded(node) }

// Unusable reports whether the clients of a listener should stay away from a node, because its certificate has expired.
func (e *Env) Unusable(node int32, mode ListenerConfig) bool {
	return e.ExpiredCertificates != nil && slices.ContainsFunc(e.ExpiredCertificates(), func(c adminapi.ExpiredCertificate) bool {
		return c.Avoided && c.Node == node && c.Listener == mode.Name
	})
}

// evictionGrace is how long a node with a network failure, which keeps it from forwarding, leaves a new proxy mode
// connection open.
const evictionGrace = 3 * time.Second

// ShouldEvict reports whether to close a client's connection, because this node has become degraded or
// network-partitioned since the connection was opened. If a load balancer sends the client back here, the new
// connection is served, unless this node can't reach all leaders.
func (e *Env) ShouldEvict(opened time.Time, mode ListenerConfig) bool {
	h := e.Cluster.Health()
	if !h.Unhealthy() {
		return false
	}

	self := e.Cluster.NodeID()
	badNetwork := slices.ContainsFunc(h.Degraded, func(f health.Finding) bool {
		return f.Node == self && f.Probation == 0 && (f.Cause == health.Network || f.Cause == health.BrokenLink)
	})
	cannotForward := badNetwork || h.CutOff
	if mode.ProxyMode && cannotForward && e.Clock.Now().Sub(opened) > evictionGrace {
		return true
	}
	return opened.Before(h.Since)
}
