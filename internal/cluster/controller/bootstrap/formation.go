package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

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
	opts  Options
	peers []Peer // without this node, in order of node id

	mu         sync.Mutex
	id         Identity
	views      map[int32]Info               // the last answer of each peer
	formerDirs map[int32]map[uuid.UUID]bool // the directories that a peer had before its last one
	warnings   map[int32]string             // the last warning about each peer
	failure    map[int32]string             // why a peer did not answer the last Hello
}

// New returns a Formation. It returns an error if --peers name a node twice.
func New(o Options) (*Formation, error) {
	defaults.Set(&o.Interval, 20*time.Millisecond)
	defaults.Set(&o.HelloTimeout, 2*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}

	f := &Formation{
		opts:       o,
		id:         *o.Identity,
		views:      map[int32]Info{},
		formerDirs: map[int32]map[uuid.UUID]bool{},
		warnings:   map[int32]string{},
		failure:    map[int32]string{},
	}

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
	slices.SortFunc(f.peers, func(a, b Peer) int { return cmp.Compare(a.Node, b.Node) })
	return f, nil
}

// Answer returns this node's answer to a request for its identity.
func (f *Formation) Answer() Info {
	f.mu.Lock()
	defer f.mu.Unlock()

	info := Info{Node: f.id.Node, Dir: f.id.Dir, ClusterID: f.id.ClusterID, Incarnation: f.id.Incarnation}
	if f.id.Member() {
		info.Set = slices.Clone(f.id.Founders)
	} else {
		info.Set = f.view()
	}
	return info
}

// view returns the directories of all nodes, as far as they are known, in order of node id. The caller holds f.mu.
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

	if err := f.checkIdentity(p, in); err != nil {
		return err
	}
	if in.Dir == uuid.Nil() || f.formerDirs[p.Node][in.Dir] {
		// Two processes use the same node id. The answer is ignored, because a view must not go back to an earlier
		// directory, or the decision would not be unique.
		f.warn(p.Node, fmt.Sprintf("node %d at %s alternates between two data directories: "+
			"only one process may be node %d", p.Node, p.Addr, p.Node))
		return nil
	}

	in.Set = sorted(in.Set)
	isMember := in.ClusterID != ""
	if isMember {
		if err := f.checkMember(in); err != nil {
			return err
		}
	}
	f.recordAnswer(in)

	ours := nodes(f.view())
	theirs := nodes(in.Set)
	if !isMember && !slices.Equal(ours, theirs) {
		// This is not an error: the peer may soon be restarted with other flags. Until then there
		// is no decision.
		f.warn(p.Node, fmt.Sprintf("node %d forms a cluster of nodes %v, this node one of %v: "+
			"give all of them the same --peers", p.Node, theirs, ours))
		return nil
	}
	delete(f.warnings, p.Node)
	return nil
}

// checkIdentity checks that an answer comes from the node that --peers names at this address, that it does not have
// this node's data directory, and that its cluster id matches its founders. The caller holds f.mu.
func (f *Formation) checkIdentity(p Peer, in Info) error {
	switch {
	case in.Node != p.Node:
		return fmt.Errorf("%w: the node at %s says it is node %d, --peers calls it node %d",
			ErrPeers, p.Addr, in.Node, p.Node)
	case in.Dir == f.id.Dir:
		return fmt.Errorf("%w: node %d at %s has a copy of this node's data directory", ErrPeers, p.Node, p.Addr)
	case in.ClusterID != "" && in.ClusterID != ClusterID(in.Set):
		return fmt.Errorf("%w: node %d at %s calls its cluster %q, which is not made by the nodes it names",
			ErrPeers, p.Node, p.Addr, in.ClusterID)
	}
	return nil
}

// recordAnswer stores a peer's answer. If the peer has a new data directory, it remembers the former one. The caller
// holds f.mu.
func (f *Formation) recordAnswer(in Info) {
	if old, ok := f.views[in.Node]; ok && old.Dir != in.Dir {
		if f.formerDirs[in.Node] == nil {
			f.formerDirs[in.Node] = map[uuid.UUID]bool{}
		}
		f.formerDirs[in.Node][old.Dir] = true
	}
	f.views[in.Node] = in
}

// checkMember checks that a peer which belongs to a cluster already is in the same cluster and incarnation as the other
// peers that do. The caller holds f.mu.
func (f *Formation) checkMember(in Info) error {
	for _, p := range f.peers {
		other := f.views[p.Node]
		if p.Node == in.Node || other.ClusterID == "" {
			continue
		}

		if other.ClusterID != in.ClusterID {
			return fmt.Errorf("%w: node %d belongs to cluster %s, node %d to cluster %s: --peers must name nodes of one cluster",
				ErrPeers, other.Node, other.ClusterID, in.Node, in.ClusterID)
		}
		if other.Incarnation != in.Incarnation && !other.Joining && !in.Joining {
			return fmt.Errorf("%w: the cluster was recovered, and node %d belongs to its incarnation %x, node %d to %x: "+
				"stop the node that the recovery has left out",
				ErrPeers, other.Node, other.Incarnation, in.Node, in.Incarnation)
		}
	}
	return nil
}

// warn logs a warning about a peer, unless it repeats the last one. The caller holds f.mu.
func (f *Formation) warn(node int32, text string) {
	if f.warnings[node] != text {
		f.warnings[node] = text
		f.opts.Logger.Warn("can't form a cluster yet: " + text)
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
	next.ClusterID = ClusterID(set)
	next.Founders = set
	next.Incarnation = incarnation

	// Answer needs the same lock, so no peer learns of the decision before it is written.
	if err := next.Save(f.opts.FS, f.opts.Dir); err != nil {
		return false, err
	}
	f.id = next
	f.opts.Logger.Info("belongs to a cluster", "cluster", next.ClusterID, "node", next.Node,
		"founders", nodes(set), "founding", next.Founding())
	return true, nil
}

// decision returns the founders of the cluster and its incarnation, or nil if it is too early to
// decide. The caller holds f.mu.
func (f *Formation) decision() (founders []Founder, incarnation uint64) {
	for _, p := range f.peers {
		// A cluster exists. This node is one of its founders if the set has its directory, and
		// joins it otherwise.
		if in := f.views[p.Node]; in.ClusterID != "" && !in.Joining {
			return in.Set, in.Incarnation
		}
	}

	// A new cluster needs a complete view, which every peer has announced as its own.
	set := f.view()
	for _, m := range set {
		if m.Dir == uuid.Nil() {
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
	const logInterval = 10 * time.Second

	interval := f.opts.Interval
	maxInterval := 10 * f.opts.Interval
	var waited time.Duration   // the sum of the pauses so far
	var loggedAt time.Duration // the value of waited at the last log line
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
		// If the answers were enough, go on without a pause. The next call of Decide provides the result.
		member, err = f.Decide()
		if err != nil || member {
			continue
		}

		firstRound := waited == 0
		if firstRound || waited-loggedAt >= logInterval {
			loggedAt = waited
			// If all peers have responded in the first round, they will agree shortly.
			if missing := f.missing(); len(missing) > 0 || waited > 0 {
				f.opts.Logger.Info("waiting for peers to form the cluster: on a first start all of them must be there",
					"missing", missing, "because", f.failures())
			}
		}

		if err := clock.Sleep(ctx, f.opts.Clock, interval); err != nil {
			return nil, fmt.Errorf("forming the cluster, still missing %v: %w", f.missing(), err)
		}
		waited += interval
		interval = min(interval*5/4, maxInterval)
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
		} else if why := f.warnings[p.Node]; why != "" {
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
	next := f.id
	seen := map[uint64]bool{}
	for _, in := range answers {
		if in.ClusterID == f.id.ClusterID && !in.Joining {
			seen[in.Incarnation] = true
			next.Incarnation = in.Incarnation
		}
	}
	if len(seen) != 1 || next.Incarnation == f.id.Incarnation {
		return f.id.Incarnation, nil
	}

	if err := next.Save(f.opts.FS, f.opts.Dir); err != nil {
		return f.id.Incarnation, err
	}
	f.id = next
	return f.id.Incarnation, nil
}

// ask asks all peers at the same time, and returns their answers by node id.
func (f *Formation) ask(ctx context.Context) map[int32]Info {
	var mu sync.Mutex // guards answers
	answers := make(map[int32]Info, len(f.peers))

	var wg sync.WaitGroup
	for _, p := range f.peers {
		wg.Go(func() {
			in, err := f.hello(ctx, p)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[p.Node] = in
		})
	}
	wg.Wait()
	return answers
}

// hello asks one peer for its identity, and records in f.failure whether it has answered.
func (f *Formation) hello(ctx context.Context, p Peer) (Info, error) {
	ctx, cancel := context.WithTimeout(ctx, f.opts.HelloTimeout)
	defer cancel()
	in, err := f.opts.Hello(ctx, p.Addr)

	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.failure[p.Node] = err.Error()
	} else {
		delete(f.failure, p.Node)
	}
	return in, err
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
