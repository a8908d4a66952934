package gossip

import (
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Releases knows which nodes run an older release, which here means a protocol version below
// transport.DerivedTimesVersion, as announced when each node last connected. The zero value is ready for use.
type Releases struct {
	any atomic.Bool // older is not empty; read without the lock
	mu  sync.Mutex
	// older holds the nodes that run an older release.
	older map[int32]bool
	seen  map[int32]bool // nodes that have connected since this node started
}

// Unproven returns those of the nodes that run an older release, or that have not connected since
// this node started.
func (r *Releases) Unproven(nodes []int32) (out []int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range nodes {
		if r.older[id] || !r.seen[id] {
			out = append(out, id)
		}
	}
	return out
}

// Observe records the information that a peer sends when it connects. It returns nil always: no peer is refused for
// its release.
func (r *Releases) Observe(peer transport.PeerInfo) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.older == nil {
		r.older, r.seen = map[int32]bool{}, map[int32]bool{}
	}
	r.seen[peer.NodeID] = true
	if peer.Version >= transport.DerivedTimesVersion {
		delete(r.older, peer.NodeID)
	} else {
		r.older[peer.NodeID] = true
	}
	r.any.Store(len(r.older) > 0)
	return nil
}

// AnyOlder says whether a node for which member returns true runs an older release.
func (r *Releases) AnyOlder(member func(node int32) bool) bool {
	if !r.any.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for node := range r.older {
		if member(node) {
			return true
		}
	}
	return false
}
