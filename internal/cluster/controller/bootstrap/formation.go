package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// How a cluster forms:
//
//  1. Every node in --peers repeatedly asks every other node for its identity. From the answers it collects a view:
//     the data directory of each node.
//  2. It announces its view in its own answers.
//  3. A node decides for a set of directories once its view is complete, and each peer has announced exactly that
//     set, or is already a member of the cluster that the set forms.
//  4. It writes the decision to its disk, and announces it only then.
//
// A complete view alone is not enough. A node that is wiped in the middle comes back with another directory. One peer
// may have seen the old directory and another one the new directory, and each would bootstrap its own cluster. The
// announcements prevent this: for two nodes to decide for two sets, each must have announced the other's set before
// it decided for its own. A view only moves from a directory to its successor, so one of the two would have had to go
// back, which is impossible.
//
// A second cluster can follow only if the disks of all nodes in --peers are gone, because any disk that is left
// answers that it is a member. The decision needs all nodes, not a majority: two wiped voters out of three are a
// majority, and their cluster would be empty. A founder with a new directory no longer counts as a founder, and joins
// like a new node.

// ErrPeers: the nodes have different --peers.
var ErrPeers = errors.New("the nodes do not agree about --peers")

// Peer is a node named in --peers.
type Peer struct {
	Node int32
	Addr string // host:port of its raft listener
}

// Info is a node's answer to a request for its identity.
type Info struct {
	Node int32
	Dir  uuid.UUID
	// ClusterID is empty until the node belongs to a cluster.
	ClusterID string
	// Incarnation is the responding node's Identity.Incarnation.
	Incarnation uint64
	// Joining says that the cluster has not admitted the node yet. Its incarnation may be outdated.
	Joining bool
	// Set has the founders of the cluster if the node is a member of one. Otherwise it is the
	// node's view: the nodes in its --peers and itself, with a zero Dir if the directory is not
	// known yet.
	Set []Founder
}

// Options configures a Formation.
type Options struct {
	FS  vfs.FS
	Dir string
	// Identity is that of the data directory (see Open).
	Identity *Identity
	// Peers are those in --peers. This node may be among them.
	Peers []Peer
	// Hello asks a node for its identity. It must return when ctx ends.
	Hello  func(ctx context.Context, addr string) (Info, error)
	Clock  clock.Clock
	Logger *slog.Logger
	// Interval is the pause between the first rounds of Hello requests. It grows to ten times that while peers are
	// missing. Default 20 ms.
	Interval time.Duration
	// HelloTimeout is how long to wait for an answer. Default 2 s.
	HelloTimeout time.Duration
}

// Formation makes a node a member of a cluster. Its methods are safe for concurrent use. Answer
// must work after the formation has ended as well, because slower peers go on asking.
type Formation struct {
	o     Options
	peers []Peer // without this node, by id

	mu        sync.Mutex
	id        Identity
	views     map[int32]Info               // the last answer of each peer
	gone      map[int32]map[uuid.UUID]bool // the directories that a peer had before its last one
	complaint map[int32]string             // the last warning about each peer
	failure   map[int32]string             // why a peer did not answer the last Hello
}

// New returns a Formation. It returns an error if --peers name a node twice.
func New(o Options) (*Formation, error) {
	defaults.Set(&o.Interval, 20*time.Millisecond)
	defaults.Set(&o.HelloTimeout, 2*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	f := &Formation{o: o, id: *o.Identity, views: map[int32]Info{}, gone: map[int32]map[uuid.UUID]bool{},
		complaint: map[int32]string{}, failure: map[int32]string{}}
	seen := map[int32]bool{}
	for _, p := range o.Peers {
		if seen[p.Node] {
			return nil, fmt.Errorf("%w: node %d is named twice", ErrPeers, p.Node)
		}
		seen[p.Node] = true
		if p.Node != o.Identity.Node {
			f.peers = append(f.peers, p)
		}
	}
	slices.SortFunc(f.peers, func(a, b Peer) int { return int(a.Node) - int(b.Node) })
	return f, nil
}

// Answer returns this node's answer to a request for its identity.
func (f *Formation) Answer() Info {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.answer()
}

func (f *Formation) answer() Info {
	in := Info{Node: f.id.Node, Dir: f.id.Dir, ClusterID: f.id.ClusterID, Incarnation: f.id.Incarnation, Set: slices.Clone(f.id.Founders)}
	if !f.id.Member() {
		in.Set = f.view()
	}
	return in
}

// view returns the directories of all nodes, as far as they are known, in order of node id.
func (f *Formation) view() []Founder {
	set := []Founder{{Node: f.id.Node, Dir: f.id.Dir}}
	for _, p := range f.peers {
		set = append(set, Founder{Node: p.Node, Dir: f.views[p.Node].Dir})
	}
	return sorted(set)
}

// Identity returns the current identity of the node.
func (f *Formation) Identity() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.id
	id.Founders = slices.Clone(id.Founders)
	return id
}

// Observe processes the answer of a peer. If the error matches ErrPeers, the node can't form a cluster until an
// operator changes its configuration. The answers of a peer must be given to Observe one at a time, in the order of
// the requests.
func (f *Formation) Observe(p Peer, in Info) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.id.Member() {
		return nil
	}
	if in.Node != p.Node {
		return fmt.Errorf("%w: the node at %s says it is node %d, --peers calls it node %d", ErrPeers, p.Addr, in.Node, p.Node)
	}
	if in.Dir == f.id.Dir {
		return fmt.Errorf("%w: node %d at %s has a copy of this node's data directory", ErrPeers, p.Node, p.Addr)
	}
	if in.ClusterID != "" && in.ClusterID != ClusterID(in.Set) {
		return fmt.Errorf("%w: node %d at %s calls its cluster %q, which is not made by the nodes it names", ErrPeers, p.Node, p.Addr, in.ClusterID)
	}
	if in.Dir == uuid.Nil || f.gone[p.Node][in.Dir] {
		// A view must not go back to an earlier directory, or the decision would not be unique. Two
		// processes use the same node id.
		f.complain(p.Node, fmt.Sprintf("node %d at %s alternates between two data directories: only one process may be node %d", p.Node, p.Addr, p.Node))
		return nil
	}
	in.Set = sorted(in.Set)
	if in.ClusterID != "" {
		if err := f.checkMember(in); err != nil {
			return err
		}
	}
	if old, ok := f.views[p.Node]; ok && old.Dir != in.Dir {
		if f.gone[p.Node] == nil {
			f.gone[p.Node] = map[uuid.UUID]bool{}
		}
		f.gone[p.Node][old.Dir] = true
	}
	f.views[p.Node] = in
	if in.ClusterID != "" {
		delete(f.complaint, p.Node)
		return nil
	}
	if ours, theirs := nodes(f.view()), nodes(in.Set); !slices.Equal(ours, theirs) {
		// This is not an error: the peer may soon be restarted with other flags. Until then there
		// is no decision.
		f.complain(p.Node, fmt.Sprintf("node %d forms a cluster of nodes %v, this node one of %v: give all of them the same --peers", p.Node, theirs, ours))
		return nil
	}
	delete(f.complaint, p.Node)
	return nil
}

// checkMember checks the answer of a peer that belongs to a cluster already.
func (f *Formation) checkMember(in Info) error {
	for _, x := range f.peers {
		switch o := f.views[x.Node]; {
		case x.Node == in.Node || o.ClusterID == "":
		case o.ClusterID != in.ClusterID:
			return fmt.Errorf("%w: node %d belongs to cluster %s, node %d to cluster %s: --peers must name nodes of one cluster",
				ErrPeers, o.Node, o.ClusterID, in.Node, in.ClusterID)
		case o.Incarnation != in.Incarnation && !o.Joining && !in.Joining:
			return fmt.Errorf("%w: the cluster was recovered, and node %d belongs to its incarnation %x, node %d to %x: "+
				"stop the node that the recovery has left out",
				ErrPeers, o.Node, o.Incarnation, in.Node, in.Incarnation)
		}
	}
	return nil
}

func (f *Formation) complain(node int32, text string) {
	if f.complaint[node] != text {
		f.complaint[node] = text
		f.o.Logger.Warn("can't form a cluster yet: " + text)
	}
}

func nodes(set []Founder) []int32 {
	out := make([]int32, len(set))
	for i, m := range set {
		out[i] = m.Node
	}
	return out
}

// Decide joins or bootstraps a cluster if the answers so far are enough, writes the decision to the disk, and
// reports whether the node is a member now. If it can't write the decision, it returns an error, and the node
// must stop.
func (f *Formation) Decide() (member bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.id.Member() {
		return true, nil
	}
	set, incarnation := f.decision()
	if set == nil {
		return false, nil
	}
	next := f.id
	next.ClusterID, next.Founders, next.Incarnation = ClusterID(set), set, incarnation
	// Answer needs the same lock, so no peer learns of the decision before it is written.
	if err := next.Save(f.o.FS, f.o.Dir); err != nil {
		return false, err
	}
	f.id = next
	f.o.Logger.Info("belongs to a cluster", "cluster", next.ClusterID, "node", next.Node, "founders", nodes(set), "founding", next.Founding())
	return true, nil
}

// decision returns the founders of the cluster and its incarnation, or nil if it is too early to
// decide.
func (f *Formation) decision() (_ []Founder, incarnation uint64) {
	for _, p := range f.peers {
		// A cluster exists. This node is one of its founders if the set has its directory, and
		// joins it otherwise.
		if in := f.views[p.Node]; in.ClusterID != "" && !in.Joining {
			return in.Set, in.Incarnation
		}
	}
	set := f.view()
	for _, m := range set {
		if m.Dir == uuid.Nil {
			return nil, 0
		}
	}
	for _, p := range f.peers {
		if !slices.Equal(f.views[p.Node].Set, set) {
			return nil, 0
		}
	}
	return set, 0
}

// Run asks the peers until the node is a member, ctx ends, or the configuration must change. Every
// 10 seconds it logs which peers are missing.
func (f *Formation) Run(ctx context.Context) (*Identity, error) {
	var waited, logged time.Duration
	interval := f.o.Interval
	for {
		member, err := f.Decide()
		if err != nil {
			return nil, err
		}
		if member {
			id := f.Identity()
			return &id, nil
		}
		if err := f.round(ctx); err != nil {
			return nil, err
		}
		if member, err = f.Decide(); err != nil || member {
			continue
		}
		if waited == 0 || waited-logged >= 10*time.Second {
			logged = waited
			if missing := f.missing(); len(missing) > 0 || waited > 0 { // if all have responded, they agree shortly
				f.o.Logger.Info("waiting for peers to form the cluster: on a first start all of them must be there",
					"missing", missing, "because", f.failures())
			}
		}
		waited += interval
		err = f.pause(ctx, interval)
		interval = min(interval*5/4, 10*f.o.Interval)
		if err != nil {
			return nil, fmt.Errorf("forming the cluster, still missing %v: %w", f.missing(), err)
		}
	}
}

// missing returns the peers that have not answered yet.
func (f *Formation) missing() []int32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []int32
	for _, p := range f.peers {
		if _, ok := f.views[p.Node]; !ok {
			out = append(out, p.Node)
		}
	}
	return out
}

// Obstacles says why there is no cluster yet: which peers do not answer, and which of them have other --peers.
// It returns "" if nothing blocks the bootstrap.
func (f *Formation) Obstacles() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, p := range f.peers {
		if why := f.failure[p.Node]; why != "" {
			out = append(out, fmt.Sprintf("node %d at %s does not answer: %s", p.Node, p.Addr, why))
		} else if why := f.complaint[p.Node]; why != "" {
			out = append(out, why)
		}
	}
	return strings.Join(out, "; ")
}

// failures says why peers did not answer, in order of node id.
func (f *Formation) failures() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, p := range f.peers {
		if why := f.failure[p.Node]; why != "" {
			out = append(out, fmt.Sprintf("node %d at %s: %s", p.Node, p.Addr, why))
		}
	}
	return strings.Join(out, "; ")
}

// Follow asks the peers for their incarnation, and durably adopts it if the members that respond all agree. It
// returns this node's resulting incarnation. A joining node calls it while it has no metadata log, because the
// cluster may be recovered while the node waits to be admitted.
func (f *Formation) Follow(ctx context.Context) (incarnation uint64, err error) {
	answers := f.ask(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	next, seen := f.id, map[uint64]bool{}
	for _, in := range answers {
		if in.ClusterID == f.id.ClusterID && !in.Joining {
			next.Incarnation, seen[in.Incarnation] = in.Incarnation, true
		}
	}
	if len(seen) == 1 && next.Incarnation != f.id.Incarnation {
		if err = next.Save(f.o.FS, f.o.Dir); err == nil {
			f.id = next
		}
	}
	return f.id.Incarnation, err
}

// ask asks all peers at the same time, and returns their answers by node id.
func (f *Formation) ask(ctx context.Context) map[int32]Info {
	answers := make(map[int32]Info, len(f.peers))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range f.peers {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, f.o.HelloTimeout)
			defer cancel()
			in, err := f.o.Hello(ctx, p.Addr)
			f.mu.Lock()
			delete(f.failure, p.Node)
			if err != nil {
				f.failure[p.Node] = err.Error()
			}
			f.mu.Unlock()
			if err != nil {
				return
			}
			mu.Lock()
			answers[p.Node] = in
			mu.Unlock()
		})
	}
	wg.Wait()
	return answers
}

// round asks all peers, and processes their answers in order of node id.
func (f *Formation) round(ctx context.Context) error {
	answers := f.ask(ctx)
	var errs []error
	for _, p := range f.peers {
		if in, ok := answers[p.Node]; ok {
			errs = append(errs, f.Observe(p, in))
		}
	}
	return errors.Join(errs...)
}

func (f *Formation) pause(ctx context.Context, d time.Duration) error {
	fired := make(chan struct{})
	timer := f.o.Clock.AfterFunc(d, func() { close(fired) })
	defer timer.Stop()
	select {
	case <-fired:
		return ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
