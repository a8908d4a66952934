package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Membership describes a node's membership in the metadata's Raft group.
type Membership struct {
	Replica uint64
	Members []multiraft.Member
	// Campaign is set for the first voter of a new cluster, which stands for election at once.
	Campaign bool
	// Checkpoint is the metadata that the node has on disk, or begins with.
	Checkpoint wal.Checkpoint
}

// FindMembership returns a node's membership, and creates the metadata's log if the node has none:
//   - A founder (one of the cluster's initial nodes) derives its membership and the initial metadata from the set of
//     founders. All founders derive the same.
//   - A node that has joined before finds its membership in its own copy of the metadata, so that it can restart while
//     other nodes are down.
//   - Any other node begins without metadata, and joins the cluster by calling register.
func FindMembership(
	ctx context.Context, id bootstrap.Identity, log *wal.Log, register func(context.Context) (controller.Registered, error),
) (Membership, error) {
	if id.Founding() {
		g, err := bootstrap.Derive(id.Founders, id.Node)
		if err != nil {
			return Membership{}, err
		}
		first := len(g.Members) > 0 && g.Members[0].Replica == g.Self
		return openMetadataLog(log, Membership{Replica: g.Self, Members: g.Members, Campaign: first}, g.Checkpoint)
	}
	if p, ok := membershipOnDisk(id, log.Group(metadata.MetadataGroup)); ok {
		return p, nil
	}
	r, err := register(ctx)
	if err != nil {
		return Membership{}, err
	}
	p := Membership{Replica: r.Node.MetadataReplica}
	for _, n := range r.Members {
		p.Members = append(p.Members, multiraft.Member{Replica: n.MetadataReplica, Node: n.ID})
	}
	return openMetadataLog(log, p, wal.Checkpoint{})
}

// openMetadataLog completes p with the checkpoint in the metadata's log. It creates the log with
// the checkpoint initial if there is none.
func openMetadataLog(log *wal.Log, p Membership, initial wal.Checkpoint) (_ Membership, err error) {
	g := log.Group(metadata.MetadataGroup)
	if g == nil {
		if g, err = log.Create(metadata.MetadataGroup, initial, nil); err != nil {
			return Membership{}, err
		}
	}
	if d := g.Damage(); d != nil {
		return Membership{}, damagedMetadata(d)
	}
	p.Checkpoint = g.Checkpoint()
	return p, nil
}

// membershipOnDisk finds the node's membership in the metadata that is on its own disk.
func membershipOnDisk(id bootstrap.Identity, log *wal.Group) (Membership, bool) {
	if log == nil || log.Damage() != nil {
		return Membership{}, false
	}
	cp := log.Checkpoint()
	img, err := controller.DecodeImage(cp.State)
	if err != nil {
		return Membership{}, false // there is none yet, or controller.NewStateMachine refuses it with a better error
	}
	self := img.Nodes[id.Node]
	if self == nil || self.Dir != id.Dir || self.MetadataReplica == 0 {
		return Membership{}, false
	}
	return Membership{Replica: self.MetadataReplica, Members: metadataMembers(img), Checkpoint: cp}, true
}

const (
	// registerTimeout bounds one attempt to register, and registerInterval is the time between two.
	registerTimeout  = 10 * time.Second
	registerInterval = 200 * time.Millisecond
	// claimInterval replaces registerInterval while the node's old data directory can't be retired.
	claimInterval = time.Second
	// registerPatience is the time after which the log suggests what to do.
	registerPatience = 25 * time.Second
)

// Register repeats attempt, which registers this node with the cluster, until it succeeds, the
// cluster refuses the node's identity or is full, or ctx ends.
func Register(ctx context.Context, clk clock.Clock, logger *slog.Logger, attempt func(context.Context) error) error {
	for warnAt := clk.Now().Add(registerPatience); ; {
		limited, cancel := clock.WithTimeout(ctx, clk, registerTimeout)
		err := attempt(limited)
		cancel()
		refused := errors.Is(err, controller.ErrNodeIdentity) || errors.Is(err, controller.ErrPolicy)
		if err == nil || refused || ctx.Err() != nil {
			return err
		}
		pause := claimInterval // attempt itself reports why the node waits
		if !errors.Is(err, controller.ErrNodeInUse) {
			pause = registerInterval
			logger.Info("registration with the cluster failed; retrying", "error", err)
			if clk.Now().After(warnAt) {
				warnAt = clk.Now().Add(10 * registerPatience)
				logger.Warn("this node serves no clients until it reaches a majority of its cluster: start the other nodes, and check the network. " +
					"If most disks are lost for good, see chronik recover --help")
			}
		}
		if err := clock.Sleep(ctx, clk, pause); err != nil {
			return err
		}
	}
}

// followInterval is how long a node's image may stay unchanged before the node asks for a later one.
const followInterval = 5 * time.Second

// idleReadsPerInterval is how many nodes of an idle cluster ask in one followInterval. In a larger cluster each node
// skips intervals, because every read makes the metadata leader send a message to all nodes.
const idleReadsPerInterval = 10

// idleReadDue reports whether a node asks in a given interval, although nothing suggests that its image is stale.
func idleReadDue(interval int, node int32, nodes int) bool {
	every := max((nodes+idleReadsPerInterval-1)/idleReadsPerInterval, 1)
	return (interval+int(node))%every == 0
}

// connectToCallers connects to the nodes that have dialed this node, are missing from img, and have newer metadata. It
// reports whether there are any. Such nodes joined while this node was away. All nodes of img may be gone, and the new
// nodes may need this node's vote.
func (r *Reconciler) connectToCallers(img *metadata.Image) (some bool) {
	cfg := &r.cfg
	if cfg.Callers == nil {
		return false
	}
	for _, p := range cfg.Callers() {
		if img.Nodes[p.ID] != nil || cfg.ImageIndex(p.ID) <= img.Index {
			continue
		}
		some = true
		if slices.Contains(cfg.Peers.Peers(), p.ID) {
			continue
		}
		if err := cfg.Peers.AddPeer(p.ID, p.Addr); err != nil {
			cfg.Logger.Warn("a node can't be reached by the address that it has announced", "node", p.ID, "addr", p.Addr, "error", err)
		}
	}
	return some
}

// correctRegistration registers this node again if the image has other addresses for it. A registration that an earlier
// process of the node has sent may arrive after the registration of the current process.
func (r *Reconciler) correctRegistration(ctx context.Context) {
	cfg := &r.cfg
	self, have := r.self.Load(), cfg.Metadata.Image().Nodes[cfg.Node]
	if self == nil || have == nil || have.Dir != self.Dir {
		return
	}
	if isRegisteredAs(have, *self) {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, cfg.Clock, registerTimeout)
	defer cancel()
	if err := cfg.Controller.RegisterNode(ctx, *self); err != nil {
		cfg.Logger.Warn("the cluster has other addresses for this node, which can't register again yet", "error", err)
		return
	}
	cfg.Logger.Warn("the cluster had other addresses for this node, which has registered again")
}

// isRegisteredAs reports whether a registration has what a node says about itself. It skips the fields that the
// controller fills in.
func isRegisteredAs(registered *metadata.Node, self metadata.Node) bool {
	self.MetadataReplica = registered.MetadataReplica
	self.Voter = registered.Voter
	self.Version = registered.Version
	return registered.Equal(&self)
}

// followMetadata reads the present metadata whenever the node's image has not advanced, until ctx ends. The answers
// name the cluster's nodes (Learned). A node that was network-partitioned needs them: it drops the messages of a leader
// that has joined meanwhile, and it gets no messages at all if it was removed. A node that is still registering asks
// only if another node has a later image.
func (r *Reconciler) followMetadata(ctx context.Context) {
	cfg := &r.cfg
	for interval := 0; ; interval++ {
		img := cfg.Metadata.Image()
		ahead := func(n *metadata.Node) bool { return cfg.ImageIndex(n.ID) > img.Index }
		behind := r.connectToCallers(img) || slices.ContainsFunc(nodesOf(img), ahead)
		if clock.Sleep(ctx, cfg.Clock, followInterval) != nil {
			return
		}
		r.correctRegistration(ctx)
		due := r.replicas.registered.Load() && idleReadDue(interval, cfg.Node, len(img.Nodes))
		if !behind && !due || cfg.Metadata.Image().Index > img.Index {
			continue
		}
		limited, cancel := clock.WithTimeout(ctx, cfg.Clock, registerTimeout)
		if _, err := cfg.Controller.Read(limited); err != nil {
			cfg.Logger.Debug("this node can't confirm that its metadata are current", "error", err)
		}
		cancel()
	}
}
