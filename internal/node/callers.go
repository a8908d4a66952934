package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// maxCallers is how many callers a node remembers.
const maxCallers = 1024

// callers has the addresses that other nodes have announced when they connected. Without them this node might never
// learn a peer's new address: a node gets later metadata only from a leader, and an election may need a connection to
// that address. It is safe for concurrent use.
type callers struct {
	mu   sync.Mutex
	byID map[int32]caller
}

type caller struct {
	dir   uuid.UUID
	addr  string
	tried bool // the last connection attempt used addr
}

// observe remembers the address of a peer.
func (c *callers) observe(peer transport.PeerInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.byID[peer.NodeID]; peer.Addr == "" || old.addr == peer.Addr && old.dir == peer.Dir {
		return
	}
	if c.byID == nil || len(c.byID) >= maxCallers {
		c.byID = map[int32]caller{} // running peers announce their addresses again with each call
	}
	c.byID[peer.NodeID] = caller{dir: peer.Dir, addr: peer.Addr}
}

// all lists the callers by id.
func (c *callers) all() (out config.Peers) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.byID)) {
		out = append(out, config.Peer{ID: id, Addr: c.byID[id].addr})
	}
	return out
}

// turn returns a node's announced address on every second call, so that attempts alternate with its --peers
// address.
func (c *callers) turn(node int32) (_ caller, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x, ok := c.byID[node]
	if ok {
		x.tried = !x.tried
		c.byID[node] = x
	}
	return x, x.tried
}

// otherAddr returns another address of a node that can't be reached at its registered one: see
// transport.Config.OtherAddr. The announced address and that of --peers take turns.
//
// The registered addresses are not enough. A node can't register a new address until there is a metadata
// quorum, and that quorum may need the node.
func (p *peers) otherAddr(node int32) string {
	c := p.node.core.Load()
	if x, ok := p.callers.turn(node); ok && c != nil {
		img := c.metadata.Image()
		n := img.Nodes[node]
		// A peer with another data directory is trusted only if it has newer metadata, which means that the id was
		// reused.
		moved := n != nil && n.Dir == x.dir && n.RaftAddr != x.addr
		if moved || c.view.ImageIndex(node) > img.Index {
			return x.addr
		}
	}
	return p.configured[node]
}

// joining reports whether the cluster has yet to accept this data directory under this node id: see
// transport.Config.Joining. The core opens only after the cluster has admitted the node.
func (p *peers) joining() bool {
	return p.node.core.Load() == nil && !p.node.formation.Identity().Founding()
}

// notRemoved returns an error if a peer has a retired directory. Its id may belong to another
// directory by now. The peer may still call, so that it learns of its removal.
func (p *peers) notRemoved(peer transport.PeerInfo) error {
	if c := p.node.core.Load(); c != nil && slices.Contains(c.metadata.Image().Retired, peer.Dir) {
		return fmt.Errorf("the process that answers as node %d was removed from the cluster: stop it", peer.NodeID)
	}
	return nil
}

// listenFirst is how long a new node listens for peers before it bootstraps a cluster alone. It is longer than the
// pause between a peer's attempts to connect.
const listenFirst = 3 * time.Second

// mayBootstrapAlone keeps an empty node without --peers from bootstrapping a second cluster. It may be the first node
// of a cluster that has grown since, and then the others keep trying to connect. The node records such a connection
// attempt in its data directory, because a service manager repeats the start until one succeeds.
func (p *peers) mayBootstrapAlone() error {
	n, id := p.node, p.node.formation.Identity()
	other := func(m config.Peer) bool { return m.ID != n.cfg.ID() }
	if n.server == nil || id.Member() || slices.ContainsFunc(n.cfg.Members(), other) {
		return nil
	}
	for i := 0; i < 30 && id.ExpectedIn == ""; i++ { // short steps, so that a process pause does not use up the wait
		pause(n.ctx, listenFirst/30)
		if peer := n.server.Seeker(); peer != nil {
			id.ExpectedIn = fmt.Sprintf("%.64s", peer.ClusterID)
			if err := id.Save(n.fs, n.cfg.DataDir); err != nil {
				return err
			}
		}
	}
	if id.ExpectedIn != "" {
		return fmt.Errorf("the data directory is new, but another node expects this node in the cluster %s: mount its "+
			"disk, or add the other nodes to --peers so that it gets its records back. To bootstrap a new cluster, stop "+
			"them and empty the directory", id.ExpectedIn)
	}
	return n.ctx.Err()
}
