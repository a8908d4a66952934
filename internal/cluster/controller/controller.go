// Package controller manages the cluster's topics, partitions, nodes and configs. The leader of the metadata Raft
// group validates each request and turns it into commands, which every node applies to its metadata image.
//
// A request takes these steps:
//
//  1. A method of Controller, called on any node, sends the request to the leader (ask.go).
//  2. There it waits in a queue until a quorum has confirmed that the leader still leads. Then Step decides it from
//     the current image (queue.go, round.go).
//  3. The decisions go into the metadata log as one batch of commands, which is valid for exactly that image. There
//     is one such batch at a time.
//  4. Every replica applies the batch (apply.go), or rejects it if the image has changed in between; then the leader
//     decides again.
//  5. With a command, the image also remembers the request (metadata.RequestMark). If the answer is lost, the request
//     can be sent to the next leader, which does not carry it out a second time.
//
// Terms:
//   - The image is an immutable snapshot of the cluster metadata (metadata.Image).
//   - An Ask is a request to the leader, and an Answer is the response. An item is one element of a request, such as
//     a topic. To decide an item is to validate it and turn it into a command or an error.
//   - A request's mark records which of its items were already carried out.
//   - The apply functions return two errors. A rejection means that every replica skips the command. Corruption means
//     that this release can't interpret the command, and stops the replica.
//   - A partition's change is a reassignment or replica replacement in progress. Its target is the replica set that
//     the partition will have afterwards.
//   - A retired data directory was replaced, or its node was removed. The cluster never accepts it again.
//   - A recovery restarts a partition or a cluster that has lost its majority. Each recovery of a cluster begins a
//     new incarnation, which a random number identifies.
//   - The bucket is the cluster's object storage. A segment list says which objects hold a partition's records.
//   - A link replicates topics from another cluster into read-only topics, its mirrors.
package controller

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

const (
	// noNode stands in place of a node id if there is no node, or if it is unknown. 0 is a valid node id.
	noNode = -1
	// allBrokers is the node id under which the cluster-wide broker configs are stored.
	allBrokers = -1
)

// Group is the local replica of the metadata group: *multiraft.Replica.
type Group interface {
	Enqueue(p multiraft.Proposal)
	// ReadIndex calls done with nil once everything that was committed before the call is applied
	// here. It works on the leader only.
	ReadIndex(done func(error))
	Status() multiraft.Status
}

// Membership changes the metadata group's members: *multiraft.Replica on the leader.
type Membership interface {
	// AddLearner adds a replica that receives the log and does not vote, and returns once this is
	// committed. Adding a learner again changes nothing.
	AddLearner(ctx context.Context, replica uint64, node int32) error
	// Confirm calls done with nil once everything in the leader's log is committed and applied.
	Confirm(done func(error))
	// Configuration calls done with the present members. It works on the leader only.
	Configuration(done func(multiraft.Configuration, error))
}

// Limits bound the size of requests and of the metadata that they create. Zero selects the default.
type Limits struct {
	// Items is how many topics, partitions or resources a request may name. Default 20,000.
	Items int
	// PartitionsPerTopic is how many partitions a topic may have. Default 10,000.
	PartitionsPerTopic int
	// Partitions is how many partitions the cluster may have. Internal topics may exceed it.
	// Default 200,000.
	Partitions int
	// ConfiguredGroups is how many consumer groups may have configurations of their own. Default
	// 10,000.
	ConfiguredGroups int
	// Users is how many users the cluster may have, ACLs how many access control lists, and Quotas
	// how many entities with quotas. Default 100,000 each.
	Users, ACLs, Quotas int
	// Queue is how many requests may wait on the leader. Default 4,096.
	Queue int
	// CommandBytes is the size at which a batch of commands is full. The rest goes into the next
	// one. Default 8 MiB.
	CommandBytes int
	// ImageBytes is the size of the encoded image above which clients can't add to it. A snapshot
	// must fit into one message, also after the last addition. Default 48 MiB.
	ImageBytes int
}

// Config configures a Controller.
type Config struct {
	NodeID  int32
	Machine *StateMachine
	// Caller reaches other nodes; nil on a single node.
	Caller rpc.Caller
	// Peers returns the nodes to ask for the leader when the local replica does not know it. Nil
	// asks the nodes of the image.
	Peers func() []int32
	// Live returns the nodes that can be reached now, this one included. Placement prefers these nodes for new
	// replicas, and chooses only them as preferred leaders. Nil assumes that all nodes can be reached.
	Live func() []int32
	// Degraded reports whether a node should get new replicas only as a last resort. It may be nil.
	Degraded func(node int32) bool
	// RevokedNodes returns the connected nodes whose certificates are on a list, this one included. It may be nil.
	RevokedNodes func(certs.RevocationList) []int32
	// Version is the newest version of the protocol between nodes that this node speaks.
	// PeerVersion returns the one in use with a node, 0 while it is not connected. It may be nil.
	Version     uint32
	PeerVersion func(node int32) uint32
	// Learned is called with all nodes of the cluster when a response lists them as of a metadata index above this
	// node's. Without this callback the node could stay behind forever, because it can't follow or elect a leader
	// that it does not know. Learned must not block, and may be nil.
	Learned func(index uint64, nodes []*metadata.Node)
	// ConfirmWithout asks Raft groups to confirm that they have a majority without their replicas in the data
	// directory of n. replicas maps each Raft group to the id of that replica. The result lists the Raft groups that
	// have not confirmed, in ascending order. The call fails if the node is still connected with that directory, and
	// the error is ErrNodeIdentity if the node also responds. If ConfirmWithout is nil, no directory is ever
	// replaced.
	ConfirmWithout func(ctx context.Context, n *metadata.Node, replicas map[uint64]uint64) (needed []uint64, err error)
	// ReplicaCapacity returns how many replicas of partitions this node has memory for. Like MostReplicas, it also
	// applies to the nodes that have not reported their own number. Nil sets no bound.
	ReplicaCapacity func() int
	// MostReplicas is how many partition replicas a node can open. Requests that would move more
	// replicas to a node are rejected. 0 sets no bound.
	MostReplicas int
	// DiskReserve is the free space, in bytes, below which a node rejects writes.
	DiskReserve int64
	// Defaults returns the partition count and replication factor of topics that ask for -1.
	Defaults func() (partitions int32, replicationFactor int16)
	// StaticConfigs are the broker configs that this node was started with, by Kafka's names.
	StaticConfigs map[string]string
	Clock         clock.Clock
	Logger        *slog.Logger
	Limits        Limits
	// Settling is how long the set of live nodes must be stable before partitions are rebalanced. Default 10 s.
	Settling time.Duration
	// ManualMovePause is how long automatic balancing pauses after an operator starts a
	// reassignment, and how long a topic keeps an explicit assignment. Default 10 min.
	ManualMovePause time.Duration
	// VoterAbsence is how long a metadata voter may be unreachable before another node gets its vote. Default 5 min.
	VoterAbsence time.Duration
	// Timeout bounds a request whose context has no deadline. Default 30 s.
	Timeout time.Duration
}

// Controller processes metadata requests on the leader, and forwards them to it on other nodes. Its methods are
// safe for concurrent use.
type Controller struct {
	// Directories tracks the nodes that have a new data directory and wait for the cluster to retire their old one.
	Directories Directories

	cfg     Config
	machine *StateMachine
	log     *slog.Logger
	group   atomic.Pointer[groupRef]

	// leaderHint is the last known leader, or noNode.
	leaderHint atomic.Int32

	mu      sync.Mutex // guards queue, pending and closed
	queue   []*request
	pending *pending // nil if no read or proposal is in flight
	closed  bool

	// answers caches recent responses, so that a delayed duplicate of a request is not executed. Only Step uses it.
	answers answerCache
	// policies tracks whether the topics comply with their policies. Only Step uses it.
	policies metadata.PolicyTracker
	// Only Step uses producerFloor.
	producerFloor producerFloor

	manualMoveAt atomic.Pointer[time.Time] // when a client last requested a reassignment; nil if never
	// pins tracks the topics with an explicit replica assignment, which the balancer keeps for Config.ManualMovePause.
	pins pins
	// usage has the figures of the last call of Balance, for the decisions about new topics and drains.
	usage atomic.Pointer[Usage]

	// These fields keep state between calls of Grow, which spreads metadata voters and internal topics over the nodes,
	// and of Balance, which reassigns partitions. Only the goroutine that calls both uses them.
	growth    growth
	balancing balancing

	wake    chan struct{} // signals that Step may have work
	stop    chan struct{} // closed by Close
	stopped clock.Group
}

// groupRef holds the arguments of SetGroup, so that both can be published with one atomic store.
type groupRef struct {
	Group
	Membership // nil in a cluster that accepts no new nodes
}

// New returns a Controller. It accepts requests at once, but they wait, within their contexts,
// until SetGroup and Start are called.
func New(cfg Config) (*Controller, error) {
	if cfg.Machine == nil || cfg.Clock == nil || cfg.Defaults == nil {
		return nil, errors.New("controller: Machine, Clock and Defaults are needed")
	}
	cfg.setDefaults()

	c := &Controller{
		cfg:     cfg,
		machine: cfg.Machine,
		log:     cfg.Logger,
		wake:    make(chan struct{}, 1),
		stop:    make(chan struct{}),
		stopped: clock.Group{Clock: cfg.Clock},
	}
	c.Directories = Directories{controller: c, claims: map[int32]claim{}}
	c.leaderHint.Store(noNode)
	c.machine.watches.onLeadership(c.signal)
	return c, nil
}

func (cfg *Config) setDefaults() {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	limits := &cfg.Limits
	defaults.Set(&limits.Items, 20_000)
	defaults.Set(&limits.PartitionsPerTopic, 10_000)
	defaults.Set(&limits.Partitions, 200_000)
	defaults.Set(&limits.ConfiguredGroups, 10_000)
	defaults.Set(&limits.Users, 100_000)
	defaults.Set(&limits.ACLs, 100_000)
	defaults.Set(&limits.Quotas, 100_000)
	defaults.Set(&limits.Queue, 4096)
	defaults.Set(&limits.CommandBytes, 8<<20)
	defaults.Set(&limits.ImageBytes, 48<<20)

	defaults.Set(&cfg.Settling, 10*time.Second)
	defaults.Set(&cfg.ManualMovePause, 10*time.Minute)
	defaults.Set(&cfg.VoterAbsence, voterAbsence)
	defaults.Set(&cfg.Timeout, 30*time.Second)
}

// SetGroup gives the controller the local replica of the metadata group. A node that joins does not have one before
// it is registered. m may be nil in a cluster that accepts no new nodes.
func (c *Controller) SetGroup(g Group, m Membership) {
	c.group.Store(&groupRef{Group: g, Membership: m})
	c.signal()
}

// status returns the status of the local replica, or one without a leader if there is no replica.
func (c *Controller) status() multiraft.Status {
	if g := c.group.Load(); g != nil {
		return g.Status()
	}
	return multiraft.Status{LeaderNode: noNode}
}

// signal wakes the goroutine that calls Step.
func (c *Controller) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Start runs Step on a goroutine of the controller's own, until Close.
func (c *Controller) Start() {
	const stopClosed = 1 // the position of c.stop in the Select below

	c.stopped.Go(func() {
		for {
			if c.Step() {
				continue
			}
			if clock.Select(c.cfg.Clock, c.wake, c.stop) == stopClosed {
				return
			}
		}
	})
}

// Close fails all requests, and waits for the controller's goroutine. A request that was not yet proposed to the log
// fails with ErrClosed, and a proposed request with an unknown outcome. Close may be called twice.
func (c *Controller) Close() error {
	c.mu.Lock()
	wasClosed := c.closed
	c.closed = true
	unproposed := c.queue
	c.queue = nil
	var proposed []*request
	if p := c.pending; p != nil {
		if p.batch == nil {
			unproposed = slices.Concat(p.requests, unproposed)
		} else {
			proposed = p.requests
		}
	}
	c.mu.Unlock()

	if !wasClosed {
		close(c.stop)
		finishAll(unproposed, ErrClosed)
		finishAll(proposed, unknownOutcome(ErrClosed))
	}
	c.stopped.Wait()
	return nil
}
