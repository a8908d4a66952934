// Package node wires together the components of a running Chronik broker. It opens them in dependency order and
// closes them in reverse. No other package refers to the concrete types of all components.
//
// Terms:
//   - A Node owns the data directory and the listeners. Its Core holds the components, also called parts, that run
//     once the node belongs to a cluster.
//   - The image is an immutable snapshot of the cluster metadata (metadata.Image).
//   - The trusted clock is the machine's clock, corrected by comparison with the peers (package timesync).
//   - A Hello is the request in which nodes exchange their identities, even before they share a cluster.
//   - A mark is a random number that a node adds to its data directory at intervals. Peers remember the latest mark,
//     and so detect a start from an old copy of the directory.
//   - A recovery rebuilds a cluster that has lost its metadata majority, and gives it a new incarnation, which is a
//     random id. The node that starts the recovery (its founder) invites the other survivors to join. A node that was
//     left out is fenced, which stops it.
//   - A cluster's lineage lists the incarnations that it has replaced, and its current members.
//   - The bucket is the cluster's object storage.
//   - A link replicates topics from another cluster into read-only topics, its mirrors.
//   - The ballast is a file that reserves disk space, which the node frees when the disk runs full.
package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/loglines"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/diagnostics"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/diskspace"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Names in a data directory.
const (
	lockName   = "LOCK"
	walName    = bootstrap.WALName
	topicsName = bootstrap.TopicsName
)

// Options configure Open. Only Config is required.
type Options struct {
	// Config has been validated.
	Config *config.Node
	// Logger receives the node's log. Nil stands for slog.Default().
	Logger *slog.Logger
	// FS is the file system of the data directory. Nil selects the operating system's.
	FS vfs.FS
	// Clock is the machine's clock. Nil stands for the system's clock, which connections and
	// the write-ahead log use in any case.
	Clock clock.Clock
	// Console creates the web console for the admin listener. It is closed before the node, and may be nil.
	Console func(*Node) Console
	// Tune changes limits that have no setting, for tests.
	Tune *Tuning
	// CleanerMemory is called when the node's long-lived memory use changes (see CoreConfig.CleanerMemory).
	CleanerMemory func(bytes int64)
	// InitialUsers maps user names to passwords. If Config.KafkaEnv is set, these users are created in a cluster that
	// has never had users.
	InitialUsers map[string]string
}

// Node is a node from Open to Close.
type Node struct {
	cfg *config.Node
	log *slog.Logger
	fs  vfs.FS
	reg *history.Registry
	// waits learns of the waits for the limits that clients share.
	waits *waits.Monitor
	// flushLog writes the lines that log holds back.
	flushLog func()
	// diagnostics produces the files for a debug bundle.
	diagnostics *diagnostics.Collector

	clock  clock.Clock
	tune   *Tuning
	audit  *auth.Audit
	stores Stores

	lock          io.Closer // of the data directory
	cleanerMemory func(int64)
	initialUsers  map[string]string

	id        *bootstrap.Identity
	marks     atomic.Pointer[bootstrap.Marks] // set once the node belongs to a cluster
	formation *bootstrap.Formation
	peers     *peers
	certs     certificates
	tokens    *tokens.Verifier   // nil without an identity provider
	kerberos  *kerberos.Acceptor // nil without a keytab
	auditFile *auditFile         // nil without --audit-log
	logins    bootstrapFile
	server    *transport.Server
	client    *transport.Client
	admin     *httpserver.Server
	console   Console
	io        iosched.Scheduler
	wal       *wal.Log
	kafka     kafka
	core      atomic.Pointer[Core] // set once the node belongs to a cluster

	health partitionHealth
	registryPort
	gatewayPort
	consoleData
	singleSignOn
	status
	ctx       context.Context // ends when the node closes
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
}

// Open opens the data directory and the listeners, and starts the node in the background. Ready says when it
// serves clients, and Failed when it can't go on. Errors need an operator's action. After an error nothing is
// left open or changed.
func Open(o Options) (*Node, error) {
	if o.FS == nil {
		o.FS = vfs.OS{}
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	recent := &diagnostics.RecentLog{}
	o.Logger = recent.Tee(o.Logger)
	log, flushLog := loglines.Sum(o.Logger)
	n := &Node{cfg: o.Config, log: log, flushLog: flushLog, fs: o.FS, clock: o.Clock, tune: o.Tune,
		cleanerMemory: o.CleanerMemory, reg: history.NewRegistry(),
		audit:  auth.NewAudit(o.Logger, o.Clock),
		status: status{ready: make(chan struct{}), failed: make(chan struct{})}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.diagnostics = &diagnostics.Collector{Settings: n.cfg.Given, Metrics: n.reg, Log: recent}
	n.waits = waits.NewMonitor(clock.System{})
	n.io.ColdReadWaits = n.waits.Queue(waits.DiskReads)
	n.consoleData.of = n
	n.certs.revoked = revocations{n}
	n.singleSignOn.node = n
	n.initialUsers = o.InitialUsers
	if o.Console != nil && o.Config.ConsoleFor() != config.ConsoleOff {
		n.console = o.Console(n)
	}
	n.warnOfIgnoredConfigs()
	n.waitingFor("opening the data directory")
	registerBuild(n.reg)
	n.reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, open := range []func() error{n.readInputs, n.openDir, n.openAudit, n.openCertificates, n.openTokens, n.logKerberos, n.openLog, n.openPeers, n.openAdmin} {
		if err := open(); err != nil {
			return nil, errors.Join(err, n.Close(context.Background()))
		}
	}
	n.wg.Go(func() {
		if err := n.run(); err != nil && n.ctx.Err() == nil {
			n.fail(err)
		}
	})
	n.wg.Go(func() { watchLags(n) })
	if o.Console != nil { // even with this node's console off, because other nodes query the history
		n.wg.Go(func() { keepHistory(n) })
	}
	return n, nil
}

// warnOfIgnoredConfigs warns about broker configs that are set and have no effect.
func (n *Node) warnOfIgnoredConfigs() {
	for _, name := range slices.Sorted(maps.Keys(n.cfg.Kafka)) {
		if d, ok := config.Brokers.Lookup(name); ok && d.Inert {
			n.log.Warn("a Kafka config that is set has no effect", "name", name, "why", d.Doc)
		}
	}
	for _, note := range n.cfg.Notes() {
		n.log.Warn(note)
	}
}

func unwritable(dir string, err error) error {
	return fmt.Errorf("data directory %s: %w (let the server's user %d write there, or name a writable directory with --data-dir)", dir, err, os.Getuid())
}

func (n *Node) openDir() (err error) {
	dir := n.cfg.DataDir
	if err := n.foreignDir(dir); err != nil {
		return err
	}
	if err := vfs.MkdirAllSync(n.fs, dir); err != nil {
		return unwritable(dir, err)
	}
	if n.lock, err = n.fs.Lock(filepath.Join(dir, lockName)); err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return fmt.Errorf("data directory %s is in use by another server: stop that server, or use another --data-dir", dir)
		}
		return unwritable(dir, err)
	}
	if n.id, err = bootstrap.Open(n.identityOptions()); err != nil {
		return err
	}
	if err := n.id.CheckFence(dir); err != nil {
		return err
	}
	if err := n.id.CheckOwner(n.fs, subdirs(n.cfg.DataDir)...); err != nil {
		return err
	}
	if n.id.Node != n.cfg.ID() {
		n.log.Warn("the data directory belongs to a node with another id, which this node keeps", "id", n.id.Node, "configured", n.cfg.ID())
		n.cfg.NodeID = n.id.Node
	}
	diskspace.FreeBallastIfLow(n.fs, dir, n.log)
	n.checkPageCache()
	return nil
}

// checkPageCache finds out whether the node can tell cached records from cold ones. The topics may have a volume of their own.
func (n *Node) checkPageCache() {
	if _, onDisk := n.fs.(vfs.OS); !onDisk {
		return
	}

	for _, dir := range []string{n.cfg.DataDir, filepath.Join(n.cfg.DataDir, topicsName)} {
		visible, err := vfs.CheckPageCache(dir)
		if err == nil && !visible {
			n.log.Info("the file system does not tell which records are in the page cache, so cold reads are not scheduled, "+
				"and sendfile is not used", "dir", dir)
			return
		}
	}
}

func subdirs(dir string) []string {
	return []string{filepath.Join(dir, walName), filepath.Join(dir, topicsName)}
}

func (n *Node) identityOptions() bootstrap.OpenOptions {
	o := bootstrap.OpenOptions{FS: n.fs, Dir: n.cfg.DataDir, Node: n.cfg.ID(), Ignore: []string{lockName}, Rand: rand.Reader}
	// The identity is written before the log, so a write-ahead log without an identity file is another node's.
	if _, err := n.fs.Stat(filepath.Join(o.Dir, bootstrap.FileName)); err == nil || !hasLog(n.fs, n.cfg.DataDir) {
		o.Ignore = append(o.Ignore, walName)
	}
	// An empty disk may be mounted for the topics.
	if holdsNoData(n.fs, filepath.Join(o.Dir, topicsName)) {
		o.Ignore = append(o.Ignore, topicsName)
	}
	// The node creates its audit log before it belongs to a cluster. Looking whether that is here could hang with its disk.
	if n.cfg.AuditLog != "" {
		o.Ignore = append(o.Ignore, filepath.Base(n.cfg.AuditLog))
	}
	if o.Node == 0 && len(n.cfg.Peers) == 0 {
		o.Earlier = config.DefaultNodeID // for releases up to e197422, id 0 stood for no id
	}
	return o
}

// holdsNoData reports whether a directory for topics exists, and has only entries that do not count as data
// (vfs.Incidental).
func holdsNoData(fsys vfs.FS, dir string) bool {
	names, err := fsys.List(dir)
	return err == nil && !slices.ContainsFunc(names, func(name string) bool {
		if !vfs.Incidental(name) || bootstrap.IsOwnerFile(name) {
			return true
		}
		inner, _ := fsys.List(filepath.Join(dir, name)) // a hidden directory may be a topic's
		return slices.ContainsFunc(inner, partition.IsDirName)
	})
}

// foreignDir returns an error if a directory has files that are not a node's. It runs before the directory is locked,
// so that no lock file is left among another program's files.
//
// The check is left to bootstrap.Open, which is called only if the directory has no lock file and is not empty. In
// that case bootstrap.Open writes nothing, because it finds either an identity or foreign files.
func (n *Node) foreignDir(dir string) error {
	names, err := n.fs.List(dir)
	if err != nil || slices.Contains(names, lockName) {
		return nil // the directory is missing or unreadable; later steps report that with a better error
	}
	o := n.identityOptions()
	if others, _ := bootstrap.Occupants(o); len(others) == 0 && !slices.Contains(names, bootstrap.FileName) {
		return nil
	}
	_, err = bootstrap.Open(o)
	return err
}

// hasLog reports whether the data directory has files of a write-ahead log.
func hasLog(fsys vfs.FS, dir string) bool {
	names, err := fsys.List(filepath.Join(dir, walName))
	return err == nil && slices.ContainsFunc(names, wal.IsFile)
}

// openLog opens the write-ahead log. A member of a cluster whose log is missing has lost its votes,
// and must not start again with the same identity (rule 5 of docs/internals/raft.md).
func (n *Node) openLog() (err error) {
	dir := filepath.Join(n.cfg.DataDir, walName)
	missing := fmt.Errorf("data directory %s: its log (%s) is missing, and with it the node's votes and data: put it back if it was moved, "+
		"but never an older copy, which loses acknowledged records. Otherwise give the node an empty --data-dir", n.cfg.DataDir, walName)
	if n.id.Member() && !hasLog(n.fs, n.cfg.DataDir) {
		return missing
	}
	l := n.cfg.Limits
	o := wal.Options{FS: n.fs, IO: &n.io, Dir: dir, Clock: clock.System{}, Logger: n.log, Used: n.id.Member(),
		FileBytes: l.WALFileBytes, MaxBytes: l.WALMaxBytes, ExpireAfter: wal.DefaultExpireAfter, Checksum: record.Checksum,
		CacheBytes: n.cfg.BaseSize(config.WALCacheBudget), MaxCacheBytes: l.WALCacheBytes,
		Limits: wal.Limits{Extents: l.MaxExtents},
		OnFatal: func(err error) {
			n.fail(fmt.Errorf("the log can't be written, and its contents can't be trusted further: %w", err))
		},
		OnPinned: func(group, index uint64) {
			if c := n.core.Load(); c != nil {
				c.Pinned(group, index)
			}
		},
	}
	n.wal, err = wal.Open(o)
	if errors.Is(err, syscall.ENOSPC) && diskspace.UseBallast(n.fs, n.cfg.DataDir, n.log) {
		n.wal, err = wal.Open(o) // the copies of entries in extents may need more space than FreeBallastIfLow expects
	}
	if errors.Is(err, wal.ErrEmpty) {
		return missing
	}
	if err == nil && n.id.Member() {
		n.openMarks() // only now, because it writes a mark, and a refused start must not change the directory
	}
	return err
}

func (n *Node) openPeers() (err error) {
	n.peers = &peers{node: n, configured: map[int32]string{}, invitations: make(chan bootstrap.Identity, 1)}
	clusterID := func() string { return n.formation.Identity().ClusterID }
	tc := transport.Config{
		NodeID: n.cfg.ID(), ClusterID: clusterID, ClusterVersion: n.clusterVersion, Dir: n.id.Dir, Listen: n.cfg.RaftAddr, Advertise: n.cfg.PeerAddr(),
		Hello: n.peers.hello, Marks: n.peers.marks, Verify: n.peers.verify, Security: n.certs.peers, Checksum: record.Checksum,
		Logger: n.log, Clock: clock.System{}, Offload: offloadsPeers(runtime.GOMAXPROCS(0)),
		BulkBytes: int(n.cfg.Limits.PeerMemory / 2), ForwardBytes: int(n.cfg.Limits.PeerMemory / 2),
		MaxCalls:       n.cfg.Limits.PeerCalls,
		MaxConnections: n.cfg.Limits.PeerConnections, MaxConnectionsPerAddr: n.cfg.Limits.PeerConnectionsPerAddr(),
	}
	var members []bootstrap.Peer
	for _, p := range n.cfg.Members() {
		members = append(members, bootstrap.Peer{Node: p.ID, Addr: p.Addr})
		n.peers.configured[p.ID] = p.Addr
	}
	tc.Incarnation = func() uint64 { return n.formation.Identity().Incarnation }
	tc.OtherAddr, tc.Joining, tc.Removed = n.peers.otherAddr, n.peers.joining, n.peers.notRemoved
	n.formation, err = bootstrap.New(bootstrap.Options{FS: n.fs, Dir: n.cfg.DataDir, Identity: n.id, Peers: members,
		Hello: n.peers.ask, Clock: clock.System{}, Logger: n.log})
	if err != nil {
		return err
	}
	n.client = transport.NewClient(tc, n.peers)
	tc.OnInbound = n.client.Wake
	if n.cfg.RaftAddr == "" {
		return nil
	}
	if n.server, err = transport.NewServer(tc, n.peers); err != nil {
		return fmt.Errorf("raft address %s: %w (another --raft-addr)", n.cfg.RaftAddr, err)
	}
	registerListener(n.reg, "peer", "the peer port", n.server)
	n.server.Start()
	return nil
}

// clusterVersion returns the oldest protocol version whose nodes may take part in the cluster.
func (n *Node) clusterVersion() uint32 {
	if c := n.core.Load(); c != nil {
		return c.metadata.Image().MinVersion
	}
	return 0
}

// run forms or joins the cluster, opens the core, and serves clients.
func (n *Node) run() error {
	if m := n.marks.Load(); m != nil && m.Err() != nil {
		return m.Err()
	}
	n.waitingFor("peers, to form the cluster")
	if err := n.peers.mayBootstrapAlone(); err != nil {
		return err
	}
	if _, err := n.formation.Run(n.ctx); err != nil {
		return first(err)
	}
	if n.marks.Load() == nil {
		n.openMarks()
	}
	n.wg.Go(n.keepMarks)
	n.waitingFor("the cluster's metadata")
	core := CoreConfig{
		Config: n.cfg, Identity: n.formation.Identity(), FS: n.fs, Clock: n.clock, Tune: n.tune, WAL: n.wal, IO: &n.io,
		Peers: n.client, PeerCalls: n.client.MaxCalls, Logger: n.log, Audit: n.audit, Waits: n.waits,
		Registerer: n.reg, Fail: n.fail, Stage: n.waitingFor, CleanerMemory: n.cleanerMemory,
		Opened:     n.acceptCalls,
		Restored:   n.marks.Load().Fresh(),
		Follow:     n.formation.Follow,
		Stores:     n.stores,
		Callers:    n.peers.callers.all,
		Invite:     n.peers.invite,
		CheckFence: n.peers.checkFenceBeforeRecovery,
		Registered: func() {
			n.certs.caughtUp.Store(true)
			n.kafka.server.Accept() // accept clients on the ports that serve bound early
		},
	}
	if n.tokens != nil {
		core.Tokens = n.tokens.Check
		core.SigningKeys = n.signingKeys
	}
	core.Kerberos = n.kerberos
	core.Usage = n.usage
	core.Notes = func() []adminapi.Note { return append(n.auditFile.notes(), n.certs.revoked.notes()...) }
	core.CertificateTimes = n.certificateTimes()
	core.RevokedNodes = n.certs.revoked.nodesOn
	core.Revocations = n.certs.revoked
	core.Diagnostics = n.diagnosticsEndpoint().Call
	core.RealThreads = true
	c, err := OpenCore(n.ctx, core)
	if err != nil {
		return err
	}
	for _, dir := range subdirs(n.cfg.DataDir) {
		// The file that names the directory's owner is hidden in topics/, so that the shell glob topics/* matches
		// only topics. It is visible in wal/, so that removing wal/* empties that disk.
		hide := filepath.Base(dir) == topicsName
		if err := core.Identity.Claim(n.fs, dir, hide); err != nil { // a full disk must not prevent the start
			n.log.Warn("can't record a directory's owner; the next start tries again", "dir", dir, "error", err)
		}
	}
	if err := n.openKafka(c); err != nil {
		return err
	}
	n.wg.Go(func() { n.certs.revoked.enforce(c) })
	n.wal.Start()
	checked := c.metadata.Image()
	if err := n.peers.checkFence(checked); err != nil {
		return err
	}
	c.Start()
	n.wg.Go(func() { n.peers.watchRecoveries(c) })
	metrics{reg: n.reg, subsystem: "peer"}.gauge("port_open",
		"1 while ACLs are enforced, but any program that reaches this node's peer port can join the cluster and bypass "+
			"them; otherwise 0.",
		func() float64 { return truth(n.peerPortOpen(c)) })
	c.registerMetrics(n.reg, func() gossip.Health { return n.health.of(c) })
	if err := n.serve(c, checked); err != nil {
		return err
	}
	n.watchGroups(c)
	if err := openRegistry(n, c); err != nil {
		return err
	}
	if err := openGateway(n, c); err != nil {
		return err
	}
	n.log.Info("serving clients", "kafka", n.KafkaAddr(), "admin", n.AdminAddr(), "replicas", len(c.partitions.Partitions()))
	close(n.ready)
	n.kafka.server.CheckCertificates() // closes connections whose certificates were revoked during the start
	n.wg.Go(func() { n.watchPartitions(c) })
	if n.cfg.AllowsUnauthenticatedPeers() {
		n.wg.Go(func() { n.watchPeerPort(c) })
	}
	return nil
}

// first returns the first of several joined errors. Several peers may cause
// the same error.
func first(err error) error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok && len(joined.Unwrap()) > 0 && strings.Contains(err.Error(), "\n") {
		return first(joined.Unwrap()[0])
	}
	return err
}

// drain transfers leaderships, so that other nodes serve while this one stops, and then completes the in-flight
// requests.
func (n *Node) drain(ctx context.Context, c *Core) {
	if n.Err() == nil {
		handover, done := context.WithTimeout(ctx, 4*time.Second)
		if left := c.TransferLeaderships(handover); left > 0 {
			n.log.Warn("not all leadership transfers completed", "left", left)
		}
		done()
	}
	limit := 3 * time.Second
	if n.Err() != nil {
		limit = 300 * time.Millisecond // requests that wait for a failed log would never be answered
	}
	drain, done := context.WithTimeout(ctx, limit)
	defer done()
	if n.kafka.server == nil {
		return
	}
	if err := n.kafka.server.Shutdown(drain); err != nil {
		n.log.Info("connections were cut at shutdown", "error", err)
	}
}

// Close transfers leaderships, completes in-flight requests, flushes everything to disk, and closes the
// components in reverse order. ctx bounds the transfers and the requests. Acknowledged records are on disk in
// any case. Close is idempotent.
func (n *Node) Close(ctx context.Context) error {
	var errs []error
	n.closeOnce.Do(func() {
		defer n.flushLog()
		if n.console != nil {
			n.console.Close()
		}
		n.cancel()
		n.wg.Wait()
		errs = append(errs, n.closeGateway())
		if s := n.registry.Load(); s != nil {
			errs = append(errs, s.Close())
		}
		if c := n.core.Load(); c != nil {
			began := time.Now()
			if n.Err() == nil {
				n.log.Info("stopping: transferring leadership to other nodes")
			}
			defer func() {
				n.flushLog()
				n.log.Info("stopped", "after", time.Since(began).Round(time.Millisecond))
			}()
			n.drain(ctx, c)
			errs = append(errs, c.Close())
		}
		if n.wal != nil {
			if err := n.wal.Close(); err != nil && n.Err() == nil {
				errs = append(errs, err)
			}
		}
		if n.server != nil {
			errs = append(errs, n.server.Close())
		}
		if n.client != nil {
			errs = append(errs, n.client.Close())
		}
		if n.admin != nil {
			errs = append(errs, n.admin.Close())
		}
		n.audit.Flush()
		errs = append(errs, n.auditFile.close())
		if m := n.marks.Load(); m != nil {
			m.Save()
		}
		if n.lock != nil {
			errs = append(errs, n.lock.Close())
		}
	})
	return errors.Join(errs...)
}
