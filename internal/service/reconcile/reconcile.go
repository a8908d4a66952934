// Package reconcile reconciles a node's replicas with the cluster's metadata image (package metadata). When a node
// starts, FindMembership finds its membership in the metadata's Raft group. Then a Reconciler runs five loops:
//   - localReplicas opens and deletes the node's replicas (replicas.go).
//   - departures asks Raft groups whether replicas that the image does not name may be deleted (departures.go).
//   - memberChanger changes the members of the Raft groups that the node leads (members.go, plan.go).
//   - replacer asks the controller to replace corrupt replicas of the node (damage.go).
//   - followMetadata asks for the cluster's nodes if the node's image stops advancing, and corrects the node's
//     registration (join.go).
//
// Only the image creates and deletes replicas, never a message from another node (rule 4 of docs/internals/raft.md).
// The loops keep no state over a restart: each compares the image with the node's state, and acts on the difference.
//
// An image is a snapshot of the metadata at one Raft index. A replica's log is its part of the node's shared
// write-ahead log, and has an id of its own. A fenced replica has been stopped from taking part in its Raft group. A
// leftover is a replica or log on this node that the image no longer assigns here. A change is a change of a Raft
// group's members, and its goal is the wanted membership. A recovery is the unclean leader election of package
// recovery.
package reconcile

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"uuid"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Metadata is the node's copy of the cluster's metadata: a *controller.StateMachine.
type Metadata interface {
	Image() *metadata.Image
	// Save makes the current image, or a later one, durable across a restart. It returns the index of the saved image.
	Save(ctx context.Context) (index uint64, err error)
}

// Controller takes decisions about the cluster, on whichever node they are asked for: a
// *controller.Controller.
type Controller interface {
	// ReplaceReplica has a replica replaced by an empty one on the same node. A quorum must have
	// confirmed a leader without it.
	ReplaceReplica(ctx context.Context, raftGroup, replica uint64) error
	// EndChange reports that a partition's membership change with the given number is complete: its Raft group now has
	// these voters.
	EndChange(ctx context.Context, raftGroup, number uint64, voters []uint64) error
	// RegisterNode tells the cluster the addresses of a node.
	RegisterNode(ctx context.Context, n metadata.Node) error
	// Read returns this node's image once it includes every change committed before the call.
	Read(ctx context.Context) (*metadata.Image, error)
}

// Partitions are the node's topic partitions: a *partition.Manager.
type Partitions interface {
	Open(topic *metadata.Topic, part *metadata.Partition, self metadata.Replica) error
	// Delete removes the open replica of a Raft group, with its log and files.
	Delete(raftGroup uint64) error
	// Stop closes the open replica of a Raft group, and keeps its log and files. done is called
	// once DeleteLogs can remove them.
	Stop(raftGroup uint64, done func()) error
	// DeleteLogs removes the logs and files of replicas that are not open. dirs is the current
	// result of Directories.
	DeleteLogs(logs []uint64, dirs map[uint64]string)
	// Reconfigure applies changed configs to a topic's partitions, or to all partitions if topic is
	// empty.
	Reconfigure(topic string)
	// Directories lists all directories of replicas on the disk, by the id of the replica's log.
	// It fails if it can't list one of img's topics, and prefers these to copies under other names.
	Directories(img *metadata.Image) (map[uint64]string, error)
	// Discard removes such a directory in the background.
	Discard(dir string)
}

// RaftReplica is this node's replica of a Raft group: a *multiraft.Replica.
type RaftReplica interface {
	leader
	Status() multiraft.Status
	Fence(err error)
	ConfirmWithout(fenced uint64, done func(error))
	SetMembers(members []multiraft.Member)
	Configuration(done func(c multiraft.Configuration, err error))
	ReadIndex(done func(error))
	ProposeConfChange(change *raftpb.ConfChangeV2, done func(error))
	TransferTo(replica uint64)
}

// Logs are the replicas' logs in the node's write-ahead log: a *wal.Log.
type Logs interface {
	Groups() []uint64
	Group(log uint64) *wal.Group
	MarkDamaged(log uint64, d wal.Damage, done func(error))
}

// Peers are the nodes that this node connects to. Peers that can also be removed have a method
// RemovePeer(node int32).
type Peers interface {
	Peers() []int32
	AddPeer(node int32, addr string) error
	// PeerVersion returns the version of the protocol to use with a node, 0 while it is not
	// connected.
	PeerVersion(node int32) uint32
	rpc.Caller
}

// Config configures a Reconciler. All fields but Callers are required.
type Config struct {
	// Node is this node's id, and Dir the identity of its data directory: the image gives each
	// replica to a directory.
	Node   int32
	Dir    uuid.UUID
	Clock  clock.Clock
	Logger *slog.Logger

	Metadata   Metadata
	Controller Controller
	Partitions Partitions
	Logs       Logs
	Peers      Peers
	// Configured are the nodes of --peers. Their addresses are used for nodes whose address is not otherwise known,
	// because all nodes in this node's metadata may have been replaced while it was away.
	Configured config.Peers
	// Callers returns the nodes that have connected to this one, with the addresses that they have
	// announced.
	Callers func() config.Peers
	// OpenReplica returns the id of the replica that is open for a partition's Raft group.
	OpenReplica func(raftGroup uint64) (replica uint64, open bool)
	// RaftGroup returns this node's replica of a Raft group.
	RaftGroup func(raftGroup uint64) (RaftReplica, bool)
	// Leader returns the node that was last known to lead a Raft group, -1 if there is none.
	Leader func(raftGroup uint64) int32
	// ImageIndex returns the metadata index that a node is known to have reached.
	ImageIndex func(node int32) uint64
	// Quarantine fences the replica with a corrupt log (multiraft.Service.Quarantine).
	Quarantine func(log uint64, d wal.Damage) bool
	// DropTopics removes the offsets that consumer groups have committed for deleted topics. The
	// map has their names by id.
	DropTopics func(deleted map[uuid.UUID]string)

	// Throttle says for which partitions the traffic to new replicas is throttled. LeaderRate
	// returns how many bytes a second this node may send to them.
	Throttle   *throttle.Replication
	LeaderRate func() int64

	// MostReplicas is how many replicas of partitions this node has memory for. The others stay
	// closed. Those of internal topics are always opened, and do not count.
	MostReplicas int
	// OpenAtOnce is how many calls of Partitions.Open may run at the same time; 0 counts as 1.
	OpenAtOnce int

	// ClockReady is closed once the node may use its clock for timestamps. No replica is opened
	// before that. It may be nil.
	ClockReady <-chan struct{}
	// Fail stops the node. It must not block.
	Fail func(error)
}

// Reconciler keeps a node in step with the cluster's metadata image. All methods are safe for
// concurrent use.
type Reconciler struct {
	cfg      Config
	replicas *localReplicas
	members  *memberChanger
	replacer *replacer
	tasks    clock.Group

	departures *departures
	// self is this node as it has registered, nil until then.
	self atomic.Pointer[metadata.Node]
}

// New makes a Reconciler. Start runs it.
func New(cfg Config) *Reconciler {
	r := &Reconciler{cfg: cfg, tasks: clock.Group{Clock: cfg.Clock}}
	r.replacer = &replacer{cfg: &r.cfg, wake: make(chan struct{}, 1)}
	r.replicas = newLocalReplicas(&r.cfg, r.replacer.add)
	r.departures = r.replicas.departures
	r.members = newMemberChanger(&r.cfg, &r.tasks)
	return r
}

// Start begins to reconcile, until ctx ends. The node's replica of the metadata's Raft group must
// be registered by then.
func (r *Reconciler) Start(ctx context.Context) {
	r.tasks.Go(func() { r.members.run(ctx) })
	r.tasks.Go(func() { r.replacer.run(ctx) })
	r.tasks.Go(func() { r.replicas.run(ctx) })
	r.tasks.Go(func() { r.departures.run(ctx) })
	r.tasks.Go(func() { r.followMetadata(ctx) })
}

// Wait returns once everything that Start began has ended.
func (r *Reconciler) Wait() { r.tasks.Wait() }

// ImageChanged says that there is a later image. It does not block.
func (r *Reconciler) ImageChanged() {
	wake(r.replicas.wake)
	wake(r.members.wake)
}

// Registered is called once the cluster has registered this node as self, and the node has the
// metadata of that moment. From then on it disconnects from nodes that are not in the metadata.
func (r *Reconciler) Registered(self metadata.Node) {
	r.self.Store(&self)
	r.replicas.registered.Store(true)
	wake(r.replicas.wake)
}

// ErrRemoved stops a node that the cluster has removed while it did not answer.
var ErrRemoved = errors.New("this node was removed from the cluster, or has got another data directory: to come back, start the node with an empty --data-dir")

// Learned is called with all nodes of the cluster, as of a metadata index that may be later than this node's image. It
// stops the node if the cluster has removed it. It does not block.
func (r *Reconciler) Learned(index uint64, nodes []*metadata.Node) {
	l := r.replicas
	isSelf := func(n *metadata.Node) bool { return n.Dir == r.cfg.Dir }
	if l.registered.Load() && index > r.cfg.Metadata.Image().Index && !slices.ContainsFunc(nodes, isSelf) {
		r.cfg.Fail(ErrRemoved)
		return
	}
	l.mu.Lock()
	if index >= l.learned.index {
		l.learned = learnedNodes{index, nodes}
	}
	l.mu.Unlock()
	wake(l.wake)
}

// LeaderChanged says that a Raft group has another leader. It does not block.
func (r *Reconciler) LeaderChanged() { wake(r.members.wake) }

// DiskWritable says that the disk has space for writes. Replicas that could not be opened for lack
// of it are opened again.
func (r *Reconciler) DiskWritable() { r.replicas.retryAfterStorageErrors() }

// Unopened returns the ids of this node's replicas that could not be opened, ascending.
func (r *Reconciler) Unopened() []uint64 {
	r.replicas.mu.Lock()
	defer r.replicas.mu.Unlock()
	return slices.Sorted(maps.Keys(r.replicas.failed))
}

// Await returns once the node has opened and deleted its replicas as the image at a Raft index, or
// a later one, says.
func (r *Reconciler) Await(ctx context.Context, index uint64) error {
	return r.replicas.await(ctx, index)
}

// wake wakes the loop that receives from c, whose capacity is 1.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// nodesOf lists an image's nodes by id.
func nodesOf(img *metadata.Image) []*metadata.Node {
	out := make([]*metadata.Node, 0, len(img.Nodes))
	for _, n := range img.Nodes {
		out = append(out, n)
	}
	slices.SortFunc(out, func(a, b *metadata.Node) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// metadataMembers lists where the replicas of the metadata's Raft group are.
func metadataMembers(img *metadata.Image) []multiraft.Member {
	var members []multiraft.Member
	for _, n := range nodesOf(img) {
		if n.MetadataReplica != 0 {
			members = append(members, multiraft.Member{Replica: n.MetadataReplica, Node: n.ID})
		}
	}
	return members
}
