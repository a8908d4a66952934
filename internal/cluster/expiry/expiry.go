// Package expiry tracks when the TLS certificates of a cluster's nodes expire.
//
// The guarantee is that a node which clients reject for an expired certificate gives up its leaderships within seconds,
// if other nodes can serve those clients, and that every node knows of the expiry while one that has been connected to it
// keeps running. A renewed certificate ends both within seconds.
//
// Nodes exchange the expiry times in advance, because no new connection can be made to a node whose certificate has
// expired. Each node then applies the same rule (findExpired) by its own trusted clock. Nothing is persisted.
package expiry

import (
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Times has the expiry of a node's certificate chains, by Kafka listener. OtherPorts stands for the node's other ports.
type Times map[string]time.Time

// OtherPorts is the key in Times for the peer port and the HTTP ports.
const OtherPorts = ""

// outlastBy is how much longer another node's certificate must last for that node to take over. Open connections survive an
// expiry. So if all certificates expire together, moving a leader would only cut off the clients that are still connected.
const outlastBy = 5 * time.Minute

// cluster has the nodes, and the Times of those that have reported them.
type cluster struct {
	nodes map[int32]*metadata.Node
	times map[int32]Times
	now   time.Time
}

// findExpired returns the expired certificates in order of node and listener.
func (c cluster) findExpired() (expired []adminapi.ExpiredCertificate) {
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		for _, listener := range slices.Sorted(maps.Keys(c.times[id])) {
			if !c.expiredOn(id, listener) {
				continue
			}
			expired = append(expired, adminapi.ExpiredCertificate{
				Node: id, Listener: listener, Since: c.times[id][listener], Avoided: c.avoids(id, listener),
			})
		}
	}
	return expired
}

func (c cluster) expiredOn(node int32, listener string) bool {
	expires, hasTLS := c.times[node][listener]
	return hasTLS && c.now.After(expires)
}

// avoids reports whether other nodes should take over from a node whose certificate on a listener has expired. While the
// node still serves another listener, at least half of the nodes must be able to, so that a few are not overloaded.
func (c cluster) avoids(node int32, listener string) bool {
	endpoint, listens := c.nodes[node].Endpoint(listener)
	if !listens || endpoint.Kind == metadata.ProxyMode { // In that mode any node serves every partition.
		return false
	}

	successors := 0
	for id, other := range c.nodes {
		_, listens := other.Endpoint(listener)
		expires := c.times[id][listener] // It is zero for a node that has not reported, which may have expired too.
		if listens && expires.Sub(c.times[node][listener]) >= outlastBy {
			successors++
		}
	}

	usable := func(e metadata.Endpoint) bool { return !c.expiredOn(node, e.Listener) }
	if slices.ContainsFunc(c.nodes[node].Endpoints, usable) {
		return 2*successors >= len(c.nodes)
	}
	return successors > 0
}
