package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/balancer"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/expiry"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/timesync"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/cleaner"
	"github.com/chronik-go/chronik/internal/partition/scrub"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/service/reconcile"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/diskspace"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Peers reaches the other nodes: *transport.Client, or a simulated network.
type Peers interface {
	broker.Forwarder
	// Send sends an envelope, or drops it. It does not block.
	Send(node int32, env transport.Envelope)
	// AddPeer connects to a node by its address. Adding it again with the same address changes
	// nothing.
	AddPeer(node int32, addr string) error
	// Peers lists the nodes that were added.
	Peers() []int32
	// Connected says whether a node can be reached at the moment.
	Connected(node int32) bool
	// PeerVersion returns the protocol version to use with a node, 0 while it is not connected.
	PeerVersion(node int32) uint32
}

// CoreConfig holds the dependencies of a core. The caller opens and closes all of it. Functions and
// pointers may be nil unless they say otherwise.
type CoreConfig struct {
	// Config has been validated.
	Config *config.Node
	// Identity is the identity of the data directory, which must already belong to a cluster.
	Identity   bootstrap.Identity
	FS         vfs.FS
	Clock      clock.Clock // the machine's clock; components get the trusted clock
	WAL        *wal.Log
	IO         *iosched.Scheduler // that of WAL
	Peers      Peers
	Logger     *slog.Logger
	Audit      *auth.Audit           // nil sends audit events to Logger
	Registerer prometheus.Registerer // nil disables metrics
	Waits      *waits.Monitor        // nil disables the reports of long waits
	// Restored says that the nodes may have been restored from disk copies taken at different times
	// (partition.ManagerConfig.Restored).
	Restored bool
	// Stores are the object stores that Config.Remote names.
	Stores Stores
	// Tokens verifies an OAUTHBEARER token, and returns its content (broker.Config.Tokens).
	Tokens func(ctx context.Context, token string, now time.Time) (*auth.Token, error)
	// Kerberos authenticates GSSAPI clients. It is nil without a keytab.
	Kerberos *kerberos.Acceptor
	// SigningKeys describes the node's keys of each token issuer. It may be nil.
	SigningKeys func() []adminapi.SigningKeys
	// CertificateTimes is expiry.Config.Own, RevokedNodes is controller.Config.RevokedNodes, and Revocations is
	// broker.Config.Revocations. The simulator has no certificates, and leaves them nil.
	CertificateTimes func() expiry.Times
	RevokedNodes     func(certs.RevocationList) []int32
	Revocations      broker.Revocations
	// Fail stops the node. It must not block, and must not be nil.
	Fail func(error)
	// Stage is called during the start with a description of each wait.
	Stage func(waitingFor string)
	// CleanerMemory is called after a large change of the long-lived memory: the sum of
	// compaction's memory for keys and the partitions' memory for idempotent producers. It must not
	// block.
	CleanerMemory func(bytes int64)
	// Usage returns the resource usage of the node's process. It must not block.
	Usage func() health.Usage
	// Notes, which may be nil, returns further facts for the status. It must not block.
	Notes func() []adminapi.Note
	// UnseenSyncLatency returns the part of a sync's latency that the log can't measure. Only the simulator sets it,
	// because its time stands still during a sync.
	UnseenSyncLatency func() time.Duration
	// Diagnostics fetches the files of a debug bundle.
	Diagnostics broker.Diagnostics
	// RealThreads is false in the simulator, whose goroutines must not be locked to threads.
	RealThreads bool
	// PeerCalls is broker.Config.PeerCalls. It may be nil.
	PeerCalls func() int
	// Follow makes a joining node adopt its peers' incarnation, and returns it (bootstrap.Formation.Follow).
	Follow func(context.Context) (incarnation uint64, err error)
	// Callers returns the nodes that have connected to this one, with their announced addresses
	// (reconcile.Config.Callers).
	Callers func() config.Peers
	// Invite asks a surviving node to join this node's recovery of the cluster (recovery.BootstrapConfig.Invite). It
	// is needed if Identity.Recovery keeps other nodes.
	Invite func(ctx context.Context, n *metadata.Node) error
	// CheckFence fails if a node in the image has already recovered the cluster without this node
	// (recovery.BootstrapConfig.CheckFence).
	CheckFence func(*metadata.Image) error
	// Tune changes the configuration of the parts in ways that Config can't. The simulator uses it to shrink sizes
	// and limits.
	Tune *Tuning
	// Opened is called when all parts are open, just before the core takes part in its first Raft
	// group. Its Handle methods may be called from then on.
	Opened func(*Core)
	// Registered is called by Register once the image has caught up with the metadata log.
	Registered func()
}

// Tuning changes limits that a node has no setting for. Nil functions change nothing.
type Tuning struct {
	RaftGroups  func(*multiraft.Config)
	Metadata    func(*controller.MachineConfig)
	Controller  func(*controller.Config)
	Partitions  func(*partition.ManagerConfig)
	Broker      func(*broker.Config)
	Coordinator func(*group.Config)
	// Transactions changes the coordinator of transactions.
	Transactions func(*txn.Config)
	// Tier changes tiered storage and backups, and StoreTimeout is objstore.Client.Timeout.
	Tier         func(*tier.Config)
	StoreTimeout time.Duration
	Links        func(*link.Config)
	Remote       func(*remote.Config)
	// Reserve is how many bytes of the disk are kept free, and Ballast is the size of the ballast file
	// (diskspace.Config).
	Reserve, Ballast int64
}

func tuned[T any](f func(*T), cfg T) T {
	if f != nil {
		f(&cfg)
	}
	return cfg
}

// Core is everything that a node runs once it belongs to a cluster: Raft groups, metadata,
// partitions, and the APIs for Kafka's clients. It opens no port itself. Its owner, a Node or the
// simulator, gives it the messages of peers and the requests of clients.
type Core struct {
	// Registry serves the requests of the schema registry's clients.
	Registry *registry.Registry
	// Recovery recovers partitions that have lost their majority.
	Recovery *recovery.Service
	// Links copies topics from other clusters.
	Links *link.Service

	env  CoreConfig
	cfg  *config.Node
	log  *slog.Logger
	tune Tuning

	raft        *multiraft.Service
	remote      *remote.Service // nil without remote replication
	metadata    *controller.StateMachine
	controller  *controller.Controller
	view        *gossip.View
	partitions  *partition.Manager
	configs     *configs
	policies    *topicPolicies
	throttle    *throttle.Replication
	space       *diskspace.Guard
	spool       *spool.Spool
	shrinker    *vfs.Shrinker
	coordinator *group.Coordinator
	// transactions coordinates transactional ids.
	transactions *txn.Coordinator
	broker       *broker.Broker
	reconciler   *reconcile.Reconciler
	balancer     *balancer.Balancer
	timesync     *timesync.Monitor
	health       *health.Monitor
	expiry       *expiry.Monitor
	leaderCalls  *health.Calls // carries clients' requests to the leaders on other nodes
	scrubber     *scrub.Scrubber
	cleaner      *cleaner.Cleaner

	calls    *rpc.Mux // answers the calls of other nodes
	memory   longLivedMemory
	tiers    *tiers
	lastLags cachedValue[groupLags]
	ctx      context.Context // ends when the core closes
	cancel   context.CancelFunc
	tasks    clock.Group
	unwatch  func() // stops watching the metadata; nil before Start
}

// OpenCore opens the components in dependency order. A node that joins a cluster first waits to be admitted, until
// ctx ends. After an error the process must end, because components may be left open.
func OpenCore(ctx context.Context, env CoreConfig) (*Core, error) {
	c := &Core{env: env, cfg: env.Config, log: env.Logger, tasks: clock.Group{Clock: env.Clock}}
	if env.Tune != nil {
		c.tune = *env.Tune
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.memory.report = env.CleanerMemory
	c.openClock()
	env.Clock = c.env.Clock
	if err := c.rebootstrap(ctx); err != nil {
		return nil, err
	}
	place, err := reconcile.FindMembership(ctx, env.Identity, env.WAL, c.join)
	if err != nil {
		return nil, err
	}
	mc := tuned(c.tune.Metadata, controller.MachineConfig{Logger: c.log, Clock: env.Clock})
	if c.metadata, err = controller.NewStateMachine(mc, place.Checkpoint.Index, place.Checkpoint.Term, place.Checkpoint.State); err != nil {
		return nil, err
	}
	if err := env.Identity.CheckLog(c.metadata.Image().ClusterID); err != nil {
		return nil, err
	}
	c.view = gossip.NewView(c.cfg.ID(), c.metadata, env.Peers, env.Clock)
	c.configs = newConfigs(c.cfg, c.metadata)
	c.configs.outdated.Store(true)
	c.configs.behind = c.view.Behind
	c.throttle = c.newThrottle()
	c.openHealth()
	c.openRemote()
	if err := c.openRaft(); err != nil {
		return nil, err
	}
	if err := c.openController(); err != nil {
		return nil, err
	}
	c.openBalancer()
	c.openExpiry()
	c.space = diskspace.New(diskspace.Config{
		FS: env.FS, Dir: c.cfg.DataDir, Clock: env.Clock, Logger: c.log, Reserve: c.tune.Reserve, Ballast: c.tune.Ballast,
		Topics:   filepath.Join(c.cfg.DataDir, topicsName),
		LogError: func() error { return env.WAL.Stats().SpaceErr },
		Buffered: c.buffered,
		OnFull:   c.balancer.DiskFull,
	})
	if env.RealThreads { // The simulator has no real disk, and no slow sockets.
		c.spool = c.newSpool()
	}
	if c.Registry, err = newRegistry(c); err != nil {
		return nil, err
	}
	for _, open := range []func() error{c.openPartitions, c.openCoordinator, c.openTransactions, c.openBroker} {
		if err := open(); err != nil {
			return nil, err
		}
	}
	c.openReconciler()
	c.Recovery = newRecovery(c)
	c.registerCalls()
	if env.Opened != nil {
		env.Opened(c)
	}
	replica, err := c.raft.Register(multiraft.RegisterOptions{
		Topic: metadata.MetadataTopic, Group: metadata.MetadataGroup, Replica: place.Replica, Members: place.Members, SM: c.metadata,
		Campaign: place.Campaign, KeepTimes: true, TellAtOnce: true,
	})
	if err != nil {
		return nil, err
	}
	c.metadata.Bind(replica)
	c.controller.SetGroup(replica, replica)
	return c, nil
}

// Start runs the core: its Raft groups begin to work, and the node begins to follow the metadata. If the clock is a
// clock.Scheduler, as in the simulator, the scheduler drives the Raft groups and partitions itself (see Steps), and
// they get no goroutines.
func (c *Core) Start() {
	if _, stepped := c.env.Clock.(clock.Scheduler); !stepped {
		c.raft.Start()
		c.partitions.Start()
		c.tasks.Go(func() { c.shrinker.Run(c.ctx) })
	}
	c.controller.Start()
	c.tasks.Go(c.gossip)
	c.tasks.Go(func() { c.view.RunLag(c.ctx) })
	c.tasks.Go(func() { c.balancer.Run(c.ctx) })
	c.tasks.Go(c.preferLeaders)
	c.tasks.Go(func() { c.health.Run(c.ctx) })
	c.tasks.Go(func() { c.leaderCalls.Run(c.ctx) })
	c.tasks.Go(func() { c.timesync.Run(c.ctx) })
	if c.env.CertificateTimes != nil {
		c.tasks.Go(func() { c.expiry.Run(c.ctx) })
	}
	c.tasks.Go(func() { c.space.Watch(c.ctx, c.reconciler.DiskWritable) })
	c.tasks.Go(func() { c.coordinator.Run(c.ctx) })
	c.tasks.Go(func() { c.transactions.Run(c.ctx) })
	c.tasks.Go(c.endHanging)
	c.tasks.Go(c.scrub)
	c.tasks.Go(c.compact)
	c.broker.Shares().LoadDrops(c.env.FS, c.cfg.DataDir)
	c.tasks.Go(func() { c.broker.Shares().WatchQueues(c.ctx, c.partitions.Partitions) })
	c.tiers.start(c)
	if c.remote != nil {
		c.tasks.Go(func() { c.remote.Run(c.ctx) })
	}
	c.balancer.ImageChanged()
	c.unwatch = c.metadata.Watch(func(*metadata.Image) {
		c.balancer.ImageChanged()
		c.view.ImageChanged()
		c.reconciler.ImageChanged()
		c.coordinator.Wake()
		c.transactions.Wake()
		c.Registry.Wake()
		c.Recovery.ImageChanged()
		c.Links.Changed("")
	})
	c.Recovery.ImageChanged()
	c.Links.Changed("")
	c.reconciler.Start(c.ctx)
	for _, id := range c.env.Peers.Peers() {
		c.tellConnection(id) // The peer may have connected before the core was open.
	}
}

// tellConnection calls HandlePeerUp if a peer is already connected. The transport may report a change between the
// check and that call, and the call would then overwrite the newer state. So tellConnection checks again after each
// call, until the core's state matches the connection.
func (c *Core) tellConnection(peer int32) {
	for up := false; c.env.Peers.Connected(peer) != up; {
		if up = !up; up {
			c.HandlePeerUp(peer)
		} else {
			c.HandlePeerDown(peer)
		}
	}
}

// Close stops the parts that Start started, in reverse order. The node has transferred its leaderships by then,
// and serves no clients.
func (c *Core) Close() error {
	c.cancel()
	c.Recovery.Close()
	c.Links.Close()
	c.broker.Close()
	c.Registry.Close()
	c.reconciler.Wait()
	c.tasks.Wait()
	c.tiers.close()
	if store, keepsConnections := c.env.Stores.Replication.(io.Closer); keepsConnections {
		_ = store.Close() // Nothing depends on them.
	}
	if c.unwatch != nil {
		c.unwatch()
	}
	c.metadata.CheckpointNow()
	return errors.Join(c.controller.Close(), c.partitions.Close(), c.raft.Close())
}

// Steps are the workers of a core whose clock is a clock.Scheduler. The scheduler calls them, in an
// order of its choosing.
type Steps struct {
	// Tick is to be called every Service.TickInterval.
	Tick             func()
	Shards, Appliers []multiraft.Stepper
	// Partitions may be stepped by several workers at a time. Each works on another partition.
	Partitions multiraft.Stepper
}

// Steps returns the workers.
func (c *Core) Steps() Steps {
	return Steps{Tick: c.raft.Tick, Shards: c.raft.Shards(), Appliers: c.raft.Appliers(), Partitions: c.partitions}
}

// Broker returns the component that serves the requests of Kafka clients.
func (c *Core) Broker() *broker.Broker { return c.broker }

// RaftGroups returns the service that runs the node's replicas of Raft groups.
func (c *Core) RaftGroups() *multiraft.Service { return c.raft }

// Partitions returns the manager of the node's topic partitions.
func (c *Core) Partitions() *partition.Manager { return c.partitions }

// Controller returns the component that processes changes to the cluster metadata.
func (c *Core) Controller() *controller.Controller { return c.controller }

// Metadata is the node's copy of the cluster's metadata.
func (c *Core) Metadata() *controller.StateMachine { return c.metadata }

// Pinned asks a replica for a checkpoint at or above index, because the oldest file of the
// write-ahead log can't be freed without it (wal.Options.OnPinned).
func (c *Core) Pinned(log, index uint64) {
	if log == metadata.MetadataGroup {
		c.metadata.CheckpointNow()
		return
	}
	c.partitions.Pinned(log, index)
}
