package partition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Host is where partitions find their logs and raft groups: a node's wal.Log and multiraft.Service
// (NewHost), or a simulator.
type Host interface {
	// Checkpoint returns the last durable checkpoint of a replica's log. known is false if there
	// has never been such a log. A log that was removed is an error.
	Checkpoint(log uint64) (cp wal.Checkpoint, known bool, err error)
	// Damaged reports whether a log is corrupt, so that its replica is fenced from the start.
	Damaged(log uint64) bool
	// Create begins a replica's log.
	Create(log uint64, cp wal.Checkpoint) error
	// Save replaces the checkpoint of a replica that has not started. done is called once that is durable.
	Save(log uint64, cp wal.Checkpoint, done func(error))
	// Register starts the replica.
	Register(o Registration) (Replica, error)
	// Unregister stops the replica. done is called once its state machine is closed.
	Unregister(topic string, partition int32, done func()) error
	// Remove deletes a replica's log permanently. done is called once that is durable.
	Remove(log uint64, done func(error))
}

// Registration describes a replica, and the state machine to which it applies the log.
type Registration struct {
	Topic      string
	Partition  int32
	Group      uint64
	Replica    uint64
	Log        uint64 // the id of the replica's log
	Members    []multiraft.Member
	SM         multiraft.StateMachine
	Cacher     multiraft.Cacher
	Campaign   bool
	Preferred  int32
	Ineligible bool
}

// ManagerConfig configures a Manager.
type ManagerConfig struct {
	FS     vfs.FS
	Dir    string // holds all partitions; made if missing
	Clock  clock.Clock
	Logger *slog.Logger
	// Context ends when the node stops, and interrupts an Open that migrates a directory. It may be nil.
	Context context.Context
	// Migrating is told whether some directory is being migrated. It may be nil.
	Migrating func(active bool)
	// Service and Log are the node's raft service and log. Host may take their place, but only Log serves
	// Partition.Erase.
	Service *multiraft.Service
	Log     *wal.Log
	Host    Host
	Files   *segment.Files
	IO      *iosched.Scheduler // may be nil
	// Configs returns a topic's configuration as it is now. It is called for every batch: it must
	// be quick.
	Configs func(topic string) TopicConfig
	// Restored says that the nodes' data may have been restored from copies that were made at different times. Then
	// another replica may hold records whose tombstones are gone here.
	Restored bool
	// Writable returns why nothing may be written, such as a disk that is nearly full, or nil.
	// internal says that the batch is for one of the cluster's own topics, which may use the space
	// that is kept in reserve. It is called for every batch.
	Writable func(internal bool) error
	// Recovering reports whether a partition's recovery is unfinished (metadata.Image.Recovering). It is called for
	// every batch, and may be nil.
	Recovering func(topic string, index int32) bool
	// Choosing reports whether a recovery is still choosing the Raft group's surviving replica
	// (metadata.Image.Choosing). It may be nil.
	Choosing func(raftGroup uint64) bool
	// FreeReserve frees the disk space that is kept in reserve, and says whether there was any. It
	// is called when a full disk refuses a committed entry.
	FreeReserve func() bool
	// OnFatal is called when a disk has failed, so that the node must stop. It must not block.
	OnFatal func(error)
	// ProducerMemory is called with the memory that the state of idempotent producers and the delivery schedules of
	// share groups use, when the amount has changed by memoryStep or more. It may be nil, and must not block.
	ProducerMemory func(bytes int64)
	// Remote is nil on a node without remote replication, whose batches must all have NoDelay.
	Remote Holder
	// Join asks the coordinator of a transactional id for the number of a producer's ongoing
	// transaction, to which the partition must belong. done is called once, on any goroutine, also
	// if there is no answer for a long time. Without Join, batches of transactions are refused.
	Join func(req JoinRequest, done func(number int64, err error))
	// DeadRecords is called when a partition that is led here has records to be written to a share
	// group's dead-letter topic. It may be nil, and must not block.
	DeadRecords func(p *Partition, group string)
	// ShareNeeds returns a share group's retention needs in a topic, from the current configs. It
	// may be nil.
	ShareNeeds func(group, topic string) ShareNeeds
	// Bucket is nil on a node without object storage.
	Bucket *Bucket
	// Throttle bounds the traffic to replicas that catch up, and the traffic that this node's own
	// replicas receive. If it is nil, only Limits do.
	Throttle *throttle.Replication
	// CatchUpRate returns the bytes per second that this node may send to replicas that catch up. It may be nil.
	CatchUpRate func() int64
	// BacklogWaits learns of the batches that wait for a backlog. It may be nil.
	BacklogWaits *waits.Queue
	Limits       Limits
}

func (c *ManagerConfig) catchUpRate() int64 {
	if c.CatchUpRate == nil {
		return c.Limits.DeltaBytesPerSecond
	}
	return min(c.CatchUpRate(), c.Limits.DeltaBytesPerSecond)
}

// Manager owns all topic partitions of a node. Its step does their background work, one piece at a
// time: flushing and checkpoints, retention, the removal of files, catching up.
type Manager struct {
	cfg        ManagerConfig
	backlogs   backlog.Budget
	stats      stats
	traffic    traffic
	migration  func() *migrate.Progress // calls beginMigration once
	migrations migrations
	buffer     *segment.Buffer
	trims      trimQueue

	// Shared by the parts of all partitions (parts.go).
	integrity integrity.Node
	catchup   catchup.Node
	sessions  atomic.Uint64

	ending     atomic.Bool // Close has begun, and flushes the partitions for the last time
	shortening atomic.Bool // a worker is in segment.Shorten

	// topicDirs is held while a topic's directory is removed, and while a partition's is made in
	// it.
	topicDirs sync.Mutex

	// openMu lets readers use byName and byRaftGroup without mu. A writer holds both locks.
	openMu      sync.RWMutex
	byName      map[record.TopicPartition]*Partition
	byRaftGroup map[uint64]*Partition

	mu         sync.Mutex
	leaving    map[uint64]bool // logs of replicas that are stopping
	order      []*Partition    // in the order opened
	toldMemory int64           // as last passed to ProducerMemory
	started    bool
	closed     bool
	schedule   // guarded by mu too
	wg         sync.WaitGroup
}

// NewManager makes a manager that does no background work yet. The caller either calls Start, or calls Step itself.
func NewManager(cfg ManagerConfig) (*Manager, error) {
	if cfg.Host == nil && cfg.Service != nil && cfg.Log != nil {
		cfg.Host = NewHost(cfg.Service, cfg.Log)
	}
	if cfg.FS == nil || cfg.Clock == nil || cfg.Host == nil || cfg.Files == nil || cfg.Configs == nil || cfg.Dir == "" {
		return nil, errors.New("partition: FS, Dir, Clock, Service and Log (or Host), Files and Configs are required")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Limits.setDefaults()
	if err := vfs.MkdirAllSync(cfg.FS, cfg.Dir); err != nil {
		return nil, fmt.Errorf("making %s: %w: %w", cfg.Dir, ErrStorage, err)
	}
	m := &Manager{
		cfg:         cfg,
		buffer:      segment.NewBuffer(cfg.Limits.BufferBytes, cfg.Limits.PieceBytes),
		byName:      make(map[record.TopicPartition]*Partition),
		byRaftGroup: make(map[uint64]*Partition),
		leaving:     make(map[uint64]bool),
	}
	m.backlogs.PartitionBytes, m.backlogs.NodeBytes = cfg.Limits.PartitionBytes, cfg.Limits.NodeBytes
	m.backlogs.Window = semaphore.WindowConfig{
		Clock: cfg.Clock, Waits: cfg.BacklogWaits,
		Start: backlog.StartBytes, Least: backlog.LeastBytes, Most: cfg.Limits.WindowBytes,
	}
	m.slots = cfg.Limits.Staging
	m.stats.producers.Bytes.Limit = cfg.Limits.ProducerBytes
	m.stats.producers.Bytes.Reserve = config.ProducerBudget.Reserve(cfg.Limits.ProducerBytes)
	m.stats.scheduleBudget.Bytes = cfg.Limits.ScheduleBytes
	m.stats.scheduleBudget.RetryBytes = cfg.Limits.RetryBytes
	m.stats.scheduleBudget.Jobs = cfg.Limits.ScheduleJobs
	m.cond.L = &m.mu
	m.migration = sync.OnceValue(m.beginMigration)
	// A late answer to a session from before a restart must not match a new one.
	m.sessions.Store(uint64(cfg.Clock.Now().UnixNano()))
	m.integrity.Clock, m.integrity.Sessions = cfg.Clock, &m.sessions
	m.integrity.ChunkBytes, m.integrity.SourceTimeout = cfg.Limits.DeltaChunkBytes, cfg.Limits.StageTimeout/3
	m.traffic.most, m.traffic.topics = maxCountedTopics, map[string]*topicCounters{}
	m.catchup = catchup.Node{
		FS: cfg.FS, Clock: cfg.Clock, ChunkBytes: cfg.Limits.DeltaChunkBytes, Timeout: cfg.Limits.StageTimeout,
		Rate: throttle.NewLimit(cfg.catchUpRate), Throttle: cfg.Throttle, Sessions: &m.sessions,
	}
	m.maintainAt = cfg.Clock.Now().Add(cfg.Limits.MaintenanceInterval)
	m.proveAt = cfg.Clock.Now().Add(cfg.Limits.ProofInterval)
	m.expireAt = cfg.Clock.Now().Add(m.expireInterval())
	return m, nil
}

// Open starts this node's replica of a partition. It opens the replica's log and files, or creates them. The replica
// must be listed in the cluster metadata (docs/internals/raft.md, rules 4 and 6). A *store.UnusableError says that this
// partition's files can't be trusted; other partitions are not affected.
func (m *Manager) Open(topic *metadata.Topic, part *metadata.Partition, self metadata.Replica) error {
	if have, ok := part.Replica(self.ID); !ok || have.Dir != self.Dir || part.Lost(self.ID) {
		return fmt.Errorf("partition: replica %d in directory %s is not one of %s-%d", self.ID, self.Dir, topic.Name, part.Index)
	}
	p, err := m.add(identity{topic: topic.Name, topicID: topic.ID, index: part.Index, raftGroup: part.Group, self: self.ID, logID: part.LogOf(self)})
	if err != nil {
		return err
	}
	p.internal = topic.Internal
	p.tier.hasOrigin = topic.Origin.Has(part.Index)
	p.tier.gap = topic.Origin.Gap(part.Index)
	if from := part.Recovery.Import; from != nil {
		p.tier.hasOrigin = true
		p.tier.recoveryList = from.List
	}
	if err := m.start(p, part, topic.Origin.FirstTerm()); err != nil {
		m.drop(p)
		return fmt.Errorf("opening %s-%d: %w", topic.Name, part.Index, err)
	}
	return nil
}

// Members returns a partition's replicas and their nodes, including those that a change under way
// adds or removes.
func Members(part *metadata.Partition) []multiraft.Member {
	all := part.All()
	out := make([]multiraft.Member, len(all))
	for i, r := range all {
		out[i] = multiraft.Member{Replica: r.ID, Node: r.Node}
	}
	return out
}

func (m *Manager) add(id identity) (*Partition, error) {
	p := &Partition{
		identity: id, manager: m,
		logger: m.cfg.Logger.With("topic", id.topic, "partition", id.index, "group", id.raftGroup),
	}
	p.addParts(filepath.Join(m.cfg.Dir, DirName(id.topic, id.index, id.logID)))
	key := record.TopicPartition{Topic: id.topic, Partition: id.index}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, multiraft.ErrStopped
	}
	m.openMu.Lock()
	defer m.openMu.Unlock()
	if m.byRaftGroup[id.raftGroup] != nil || m.byName[key] != nil {
		return nil, fmt.Errorf("partition: %s-%d or group %d is open already", id.topic, id.index, id.raftGroup)
	}
	m.byRaftGroup[id.raftGroup], m.byName[key] = p, p
	m.order = append(m.order, p)
	return p, nil
}

func (m *Manager) start(p *Partition, part *metadata.Partition, firstTerm uint64) error {
	cp, known, err := m.cfg.Host.Checkpoint(p.logID)
	if err != nil {
		return err
	}
	// A replica that bootstraps the Raft group starts from an initial state in which the initial
	// replicas are the voters. Any other new replica starts empty, and gets its state from the
	// leader.
	if founders := part.Founding(); !known && slices.Contains(founders, p.self) {
		cp = wal.Checkpoint{Index: 1, Term: firstTerm}
		if part.Recovery.Pending() && len(founders) == 1 { // it replaces lost replicas, so its term must exceed theirs
			cp.Term = max(part.Recovery.Term, firstTerm-1) + metadata.RecoveryGap
			cp.State = p.tier.emptyState(cp)
		}
		cp.ConfState = &raftpb.ConfState{Voters: founders}
	}
	// A replica whose log is corrupt is fenced from the start, and needs no files. Opening them
	// would cut off records that the log can't apply again. They may be the last copy, which an
	// operator can save with `log dump`.
	if !m.cfg.Host.Damaged(p.logID) {
		if err := p.open(&cp, known, part); err != nil {
			return err
		}
	}
	if !known {
		if err := m.cfg.Host.Create(p.logID, cp); err != nil {
			return errJoin(err, p.Close())
		}
	}
	caching := &cachingPolicy{
		topic: p.topic, internal: p.internal, configs: m.cfg.Configs, offsets: p.offsets, logger: p.logger,
	}
	r, err := m.cfg.Host.Register(Registration{
		Topic: p.topic, Partition: p.index, Group: p.raftGroup, Replica: p.self, Log: p.logID, Members: MembersFor(part, p.self), SM: p,
		Cacher: caching, Campaign: part.Target()[0].ID == p.self, Preferred: part.Target()[0].Node,
		Ineligible: p.health.Ineligible(),
	})
	if err != nil {
		return errJoin(err, p.Close())
	}
	p.role.Register(r)
	p.health.Registered()
	if fault := p.role.Fault(); fault != nil { // storageFailed ran before there was a replica to fence
		r.Fence(fault)
	}
	if p.upkeep.dirt.Load() == pending { // a flush before the registration did nothing, and nothing else repeats it
		m.enqueue(p, taskFlush)
	}
	p.trimAtStart()
	return nil
}

// drop removes a partition from the manager's lists of open replicas.
func (m *Manager) drop(p *Partition) {
	p.meter.leave()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.openMu.Lock()
	defer m.openMu.Unlock()
	key := record.TopicPartition{Topic: p.topic, Partition: p.index}
	if m.byName[key] == p {
		delete(m.byName, key)
	}
	if m.byRaftGroup[p.raftGroup] == p {
		delete(m.byRaftGroup, p.raftGroup)
	}
	for i, q := range m.order {
		if q == p {
			m.order = slices.Delete(m.order, i, i+1)
			break
		}
	}
}

// Delete removes this node's replica of a partition permanently. It stops serving at once. Then its
// log is removed, and its files in the background. If the Raft group is not open here, Delete does
// nothing: see DeleteLogs.
func (m *Manager) Delete(raftGroup uint64) error {
	return m.stop(raftGroup, func(p *Partition) {
		m.cfg.Host.Remove(p.logID, m.removed(p.logID, trash{p.store.Dir(), p.store.Free()}))
	})
}

// Stop closes the open replica of a Raft group, and keeps its log and files. Another replica of the
// partition may be opened at once. done is called once DeleteLogs can remove this one, and must not
// block.
func (m *Manager) Stop(raftGroup uint64, done func()) error {
	return m.stop(raftGroup, func(*Partition) { done() })
}

// stop stops the open replica of a Raft group, if there is one, and calls closed once it is closed.
func (m *Manager) stop(raftGroup uint64, closed func(*Partition)) error {
	m.mu.Lock()
	p := m.byRaftGroup[raftGroup]
	if p != nil {
		m.leaving[p.logID] = true
	}
	m.mu.Unlock()
	if p == nil {
		return nil
	}
	m.drop(p)
	p.machine.StopServing()
	p.wakeAll()
	left := func() {
		m.mu.Lock()
		delete(m.leaving, p.logID)
		m.mu.Unlock()
	}
	err := m.cfg.Host.Unregister(p.topic, p.index, func() {
		left()
		m.forgetDirty(p)
		closed(p)
	})
	if err != nil {
		left()
	}
	return err
}

// DeleteLogs removes the logs of replicas that are not open here, and their files. dirs is the
// current result of Directories. It skips the logs of open replicas: see Delete.
func (m *Manager) DeleteLogs(logs []uint64, dirs map[uint64]string) {
	m.mu.Lock()
	inUse := maps.Clone(m.leaving) // a replica that is stopping still uses its log and files
	for _, p := range m.order {
		inUse[p.logID] = true
	}
	m.mu.Unlock()
	for _, log := range logs {
		if inUse[log] {
			continue
		}
		if _, known, err := m.cfg.Host.Checkpoint(log); known && err == nil { // otherwise there is no such log, or it is being removed
			m.cfg.Host.Remove(log, m.removed(log, trash{dir: dirs[log]}))
		}
	}
}

// removed returns the callback for Host.Remove: once the replica's log is gone, its files are
// removed too.
func (m *Manager) removed(log uint64, files trash) func(error) {
	return func(err error) {
		if err != nil {
			m.cfg.Logger.Error("removing a replica's log", "log", log, "error", err)
			return
		}
		m.discard(files)
	}
}

// Directories lists the replicas' directories on the disk by the ids of their logs, whether the
// replicas are open or not. It fails if it can't list one of img's topics, and prefers these
// topics' directories to copies under other names. It leaves out foreign files and folders.
func (m *Manager) Directories(img *metadata.Image) (map[uint64]string, error) {
	topics, err := m.cfg.FS.List(m.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	dirs := map[uint64]string{}
	for _, topic := range topics {
		names, err := m.cfg.FS.List(filepath.Join(m.cfg.Dir, topic))
		t := img.Topics.At(topic) // if there is no such topic, the name may be a stray file
		if err != nil && t != nil && !isNotExist(err) {
			return nil, fmt.Errorf("%w: %w", ErrStorage, err)
		}
		for _, n := range names {
			index, id, ok := ParseDirName(n)
			dir, exists := filepath.Join(m.cfg.Dir, topic, n), t != nil && int(index) < len(t.Partitions)
			if ok && (exists || dirs[id] == "" && mayBeReplica(m.cfg.FS, dir)) {
				dirs[id] = dir
			}
		}
	}
	return dirs, nil
}

// Discard removes a directory that Directories has listed, in the background. Its replica and the
// replica's log must be gone.
func (m *Manager) Discard(dir string) { m.discard(trash{dir: dir}) }

func (m *Manager) discard(files trash) {
	if files.dir == "" {
		return
	}
	m.mu.Lock()
	m.trash = append(m.trash, files)
	m.cond.Signal()
	m.mu.Unlock()
}

// Lookup finds a partition of this node by its topic's name. It may belong to a deleted topic of
// this name, so clients' requests use Group.
func (m *Manager) Lookup(topic string, partition int32) (*Partition, bool) {
	m.openMu.RLock()
	defer m.openMu.RUnlock()
	p := m.byName[record.TopicPartition{Topic: topic, Partition: partition}]
	return p, p != nil
}

// Group finds a partition of this node by its Raft group.
func (m *Manager) Group(raftGroup uint64) (*Partition, bool) {
	m.openMu.RLock()
	defer m.openMu.RUnlock()
	p := m.byRaftGroup[raftGroup]
	return p, p != nil
}

// Reconfigure is called when a topic's configuration has changed, or that of all topics ("").
// Settings that are not read for every batch, the sizes and ages of segments and retention, then
// take effect in the background without delay.
func (m *Manager) Reconfigure(topic string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	for _, p := range m.order {
		if topic == "" || p.topic == topic {
			m.push(p, taskMaintain)
		}
	}
}

// Partitions returns all partitions of this node in the order they were opened.
func (m *Manager) Partitions() []*Partition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]*Partition(nil), m.order...)
}

// Health counts corruption of the records of all partitions.
type Health struct {
	Damaged  int   // partitions with corruption now
	Diverged int   // of these, partitions whose records differ from the other replicas'
	Ranges   int   // segments with corruption now
	Found    int64 // segments found corrupt since start
	Repaired int64 // segments written again
	Fetched  int64 // bytes that other replicas sent for that
	Compared int64 // comparisons with other replicas: of the applied checksums, or of a range on disk
	Unequal  int64 // of these, comparisons that found a difference
}

// Health returns the current statistics.
func (m *Manager) Health() Health {
	s := &m.integrity
	h := Health{Found: s.Found.Load(), Repaired: s.Repaired.Load(), Fetched: s.Fetched.Load(), Compared: s.Compared.Load(), Unequal: s.Unequal.Load()}
	for _, p := range m.Partitions() {
		if !p.health.Ineligible() {
			continue
		}
		h.Damaged++
		h.Ranges += len(p.Damage())
		if p.health.Diverged() {
			h.Diverged++
		}
	}
	return h
}

// Pinned is called when the write-ahead log can't recycle its oldest file before a replica has a
// checkpoint at or above an index (wal.Options.OnPinned). The replica is then flushed at once.
func (m *Manager) Pinned(log, index uint64) {
	p, ok := m.Group(log) // most logs have the id of their Raft group
	if !ok || p.logID != log {
		all := m.Partitions()
		i := slices.IndexFunc(all, func(p *Partition) bool { return p.logID == log })
		if i < 0 {
			return
		}
		p = all[i]
	}
	p.upkeep.saveWanted.Store(true)
	m.enqueue(p, taskFlush)
}

// Producers counts the idempotent producers that the partitions of this node know.
type Producers struct {
	Known     int64
	Bytes     int64 // their approximate memory
	Limit     int64 // in bytes; above it new producers are refused
	Forgotten int64 // producers that expired, since start
	Refused   int64 // batches of new producers for which there was no memory, since start
}

// Producers returns the current statistics.
func (m *Manager) Producers() Producers {
	s := &m.stats
	return Producers{
		Known: s.producers.Known.Load(), Bytes: s.producers.Bytes.Used(), Limit: m.cfg.Limits.ProducerBytes,
		Forgotten: s.producers.Forgotten.Load(), Refused: s.refused.Load(),
	}
}

// refusedProducer counts a batch that was refused because there is no memory for its producer, and
// logs that from time to time.
func (m *Manager) refusedProducer(p *Partition) {
	m.stats.refused.Add(1)
	now := m.cfg.Clock.Now().UnixMilli()
	if last := m.stats.toldRefused.Load(); last != 0 && now-last < refusalNotice.Milliseconds() || !m.stats.toldRefused.CompareAndSwap(last, now) {
		return
	}
	f := m.Producers()
	p.logger.Warn("refusing new idempotent producers: the memory for the state of producers is used up; "+
		"lower producer.id.expiration.ms, or give the node more memory",
		"known", f.Known, "bytes", f.Bytes, "limit", f.Limit)
}

// refusalNotice is how often refused producers are logged at most.
const refusalNotice = 5 * time.Minute

func (m *Manager) topicConfig(topic string) TopicConfig { return m.cfg.Configs(topic) }

// segmentsOf returns a function for the present configuration of a topic's segments.
func (m *Manager) segmentsOf(topic string) func() segment.Config {
	return func() segment.Config { return m.topicConfig(topic).Segment }
}

// freeReserve frees the disk space that is kept in reserve, and says whether there was any.
func (m *Manager) freeReserve() bool { return m.cfg.FreeReserve != nil && m.cfg.FreeReserve() }

func (m *Manager) writable(internal bool) error {
	if m.cfg.Writable == nil {
		return nil
	}
	return m.cfg.Writable(internal)
}

func (m *Manager) fatal(err error) {
	m.cfg.Logger.Error("storage failed: the node must stop", "error", err)
	if m.cfg.OnFatal != nil {
		m.cfg.OnFatal(err)
	}
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// errJoin returns err together with the error of cleaning up after it, if there is one.
func errJoin(err, cleanup error) error {
	if cleanup == nil {
		return err
	}
	return errors.Join(err, cleanup)
}
