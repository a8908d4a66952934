// Package gossip maintains a node's view of the cluster: the leader of each Raft group, and each peer's liveness,
// metadata index and release. The view comes from local Raft replicas and from gossip, so it may be stale. It is used
// to route clients. The Raft groups remain authoritative.
//
// An image is an immutable snapshot of the cluster metadata, and a node's metadata index is the Raft log index of its
// image. A partition's change is a reassignment or replica replacement in progress.
package gossip

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Sender sends gossip; transport.Client is one.
type Sender interface {
	Send(node int32, env transport.Envelope)
	// PeerVersion returns the protocol version to use with a node, 0 while it is not connected.
	PeerVersion(node int32) uint32
}

// View is one node's picture of the cluster. It is safe for concurrent use.
//
// A leadership enters the View when the leader can serve, which is once it has applied the no-op of its term. The
// View learns this from a local replica, or from the gossip that the leader sends at that moment. So a client that is
// sent to a leader finds it serving. A leadership is only replaced by one of a later term, so the epochs that clients
// see never fall (rule 23 of docs/internals/raft.md).
//
// While a Raft group has no leader, the View reports its last leader for up to successorWait, because an election is
// shorter than that. After that time it reports no leader, since a Raft group that has lost its majority gets none. A
// local replica notices that a leadership has ended, and so does a node that receives the complete list of the Raft
// groups that another node leads (see Refresh). The View keeps the last leader epoch.
type View struct {
	self   int32
	images metadata.Source
	sender Sender
	clk    clock.Clock
	wake   chan struct{} // capacity 1: Step has something to send
	// lagWake wakes RunLag when it has something to send.
	lagWake chan struct{}
	// latest is the highest value in indexes. It is written with mu held.
	latest atomic.Uint64
	// currentAt is a past time such that the local image now has all metadata that peers were known to have at that
	// time. It is nil if no such time is known, and is written with mu held.
	currentAt atomic.Pointer[time.Time]

	mu      sync.Mutex
	leaders map[uint64]leadership // by Raft group
	indexes map[int32]uint64      // the metadata index that each node has reached
	live    map[int32]bool        // peers that are connected
	hanging map[int32]bool        // connected peers whose processes are stalled
	changed chan struct{}         // closed at the next change of the View
	// succeeded records when each node last lost a leadership to another node.
	succeeded map[int32]time.Time
	// lagging lists the nodes with out-of-sync replicas, by leader node and then by Raft group.
	lagging map[int32]map[uint64][]int32
	// awaited is the value that latest had at awaitedAt. Once the local image has reached that index, raiseLatest
	// makes awaitedAt the new currentAt.
	awaited   uint64
	awaitedAt *time.Time

	// The following fields track what this node gossips to its peers.
	leading   map[uint64]uint64 // the Raft groups that this node leads and serves, with their terms
	unsent    map[uint64]uint64 // the part of leading that peers have not been told yet
	sentIndex uint64            // this node's metadata index as peers were last told
	sendAll   map[int32]bool    // peers to which the next Step sends the full state
	heardFrom map[int32]bool    // peers that have sent gossip since they connected
}

type leadership struct {
	term  uint64
	node  int32
	ended time.Time // when this node learned that the leadership has ended; zero: it has not
}

// successorWait is how long a Raft group's last leader is still reported while there is no new one. An election takes
// a fraction of this time.
const successorWait = time.Second

// NewView makes an empty view of node self.
func NewView(self int32, images metadata.Source, sender Sender, clk clock.Clock) *View {
	return &View{
		self: self, images: images, sender: sender, clk: clk, wake: make(chan struct{}, 1), lagWake: make(chan struct{}, 1),
		lagging: make(map[int32]map[uint64][]int32), succeeded: make(map[int32]time.Time),
		leaders: make(map[uint64]leadership), indexes: make(map[int32]uint64), live: make(map[int32]bool),
		hanging: make(map[int32]bool), changed: make(chan struct{}),
		leading: make(map[uint64]uint64), unsent: make(map[uint64]uint64), sendAll: make(map[int32]bool), heardFrom: make(map[int32]bool),
	}
}

// NodeID returns this node's id.
func (v *View) NodeID() int32 { return v.self }

// Image returns the current metadata.
func (v *View) Image() *metadata.Image { return v.images.Image() }

// ImageIndex returns the metadata index that a node is known to have reached, 0 if unknown.
func (v *View) ImageIndex(node int32) uint64 {
	if node == v.self {
		return v.images.Image().Index
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.indexes[node]
}

// imageLag is how long an image may trail those of peers and still count as current. While the
// metadata keep changing, a node with a slower link or disk never has the latest image.
const imageLag = 2 * time.Second

// Behind reports whether a peer is known to have later metadata than this node, unless this node
// keeps up with a series of changes within imageLag. It takes no lock.
func (v *View) Behind() bool {
	if v.latest.Load() <= v.images.Image().Index {
		return false
	}
	at := v.currentAt.Load()
	return at == nil || v.clk.Now().Sub(*at) >= imageLag
}

// raiseLatest records that a peer has reached a metadata index. mu is held.
func (v *View) raiseLatest(index uint64) {
	if index <= v.latest.Load() {
		return
	}
	if v.images.Image().Index >= v.awaited {
		now := v.clk.Now()
		v.currentAt.Store(v.awaitedAt)
		v.awaited, v.awaitedAt = index, &now
	}
	v.latest.Store(index)
}

// Leader returns the last known leader of a Raft group and its epoch. node is -1 if none is known,
// or if the last one no longer leads.
func (v *View) Leader(raftGroup uint64) (node int32, epoch int32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	l, ok := v.leaders[raftGroup]
	switch {
	case !ok:
		return -1, -1
	case !l.ended.IsZero() && v.clk.Now().Sub(l.ended) >= successorWait:
		return -1, int32(l.term)
	}
	return l.node, int32(l.term)
}

// LeadsAny says whether a node is known to lead any Raft group. It looks at all of them.
func (v *View) LeadsAny(node int32) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, l := range v.leaders {
		if l.node == node && l.ended.IsZero() {
			return true
		}
	}
	return false
}

// Succeeded returns when a node last lost a leadership to another node, or the zero time.
func (v *View) Succeeded(node int32) time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.succeeded[node]
}

// Live says whether a node can be reached from here and answers. It is always true for this node.
func (v *View) Live(node int32) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return node == v.self || v.live[node] && !v.hanging[node]
}

// LiveNodes returns the registered nodes that can be reached, by ascending id.
func (v *View) LiveNodes() []int32 {
	img := v.images.Image()
	out := make([]int32, 0, len(img.Nodes))
	for id := range img.Nodes {
		if v.Live(id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// Await calls cond at once and after every change of the View, until cond returns true or ctx ends.
func (v *View) Await(ctx context.Context, cond func() bool) error {
	for {
		v.mu.Lock()
		changed := v.changed
		v.mu.Unlock()
		if cond() {
			return nil
		}
		if _, err := clock.Recv(v.clk, ctx, changed); err != nil {
			return err
		}
	}
}

// Observe records the state of a local replica whenever its leader changes (multiraft.Config.OnLeader). It does not
// block.
func (v *View) Observe(r *multiraft.Replica, st multiraft.Status) {
	v.mu.Lock()
	defer v.mu.Unlock()
	raftGroup := r.GroupID()
	if !st.Ready {
		v.setLag(raftGroup, nil) // the new leader tracks follower lag itself
	}
	if st.Ready {
		v.setLeader(raftGroup, st.Term, v.self)
		v.leading[raftGroup], v.unsent[raftGroup] = st.Term, st.Term
		v.wakeStep()
	} else {
		delete(v.leading, raftGroup)
		delete(v.unsent, raftGroup)
		v.endLeadership(raftGroup, v.self)
	}
	v.notify()
}

// setLeader records a leadership, unless a later one is known.
func (v *View) setLeader(raftGroup, term uint64, node int32) {
	if old, ok := v.leaders[raftGroup]; !ok || term > old.term || term == old.term && !old.ended.IsZero() {
		v.leaders[raftGroup] = leadership{term: term, node: node}
		if ok && old.node != node {
			v.succeeded[old.node] = v.clk.Now()
		}
	}
}

// endLeadership records that a node no longer leads a Raft group.
func (v *View) endLeadership(raftGroup uint64, node int32) {
	if l, ok := v.leaders[raftGroup]; ok && l.node == node && l.ended.IsZero() {
		l.ended = v.clk.Now()
		v.leaders[raftGroup] = l
	}
}

// ImageChanged says that this node's metadata has changed.
func (v *View) ImageChanged() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.wakeStep()
	v.notify()
}

// PeerUp records that a peer has connected. The next Step sends that peer the full state.
func (v *View) PeerUp(node int32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.live[node] = true
	v.sendAll[node] = true
	v.tellLag()
	delete(v.heardFrom, node)
	v.wakeStep()
	v.notify()
}

// PeerDown says that the connection to a peer has ended.
func (v *View) PeerDown(node int32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.live, node)
	delete(v.hanging, node)
	delete(v.lagging, node)
	delete(v.sendAll, node)
	delete(v.heardFrom, node)
	v.notify()
}

// PeerHangs says that the process of a connected peer has stalled or resumed. Until the connection ends, which
// may take long, nothing waits for such a peer, and it gets no new replicas.
func (v *View) PeerHangs(node int32, hangs bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.live[node] {
		v.hanging[node] = hangs
		v.notify()
	}
}

// Recheck has Await call its conditions again, because something that they read has changed elsewhere.
func (v *View) Recheck() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.notify()
}

// notify wakes every goroutine that waits for a change of the View.
func (v *View) notify() {
	close(v.changed)
	v.changed = make(chan struct{})
}
