package partition

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/partition/appender"
	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// parts are the components to which a partition delegates work, most of them in subpackages. Packages integrity and
// catchup declare an interface to the partition, which integrityEnv and catchupEnv implement.
type parts struct {
	io       *iosched.Owner                // schedules the I/O of the files
	store    *store.Store                  // the files
	appender *appender.Appender            // writes committed batches to the files
	reader   *reader.Reader                // reads them for clients
	health   *integrity.Health             // the known corruption
	repairer *integrity.Repairer           // fetches damaged records again
	checker  *integrity.ConsistencyChecker // compares the replicas
	server   *catchup.Server               // sends records to replicas that lack them
	stager   *catchup.Stager               // fetches the records that a snapshot describes

	meter  trafficMeter
	opened atomic.Bool
	shares Shares
	tier   Tier
	mirror Mirror
}

// Opened reports whether the replica's files were opened, and its state was restored. Until then
// the state is empty. It stays so if the replica's log was corrupt at the start.
func (p *parts) Opened() bool { return p.opened.Load() }

// newID returns an id for a segment index. The session counter begins at the node's start time. So ids differ between
// starts, and are reproducible in a simulation.
func (p *Partition) newID() uint64 {
	return rand.NewPCG(p.manager.sessions.Add(1), p.logID<<32^p.self).Uint64()
}

// addParts makes the parts of a partition whose files are in dir.
func (p *Partition) addParts(dir string) {
	cfg := &p.manager.cfg
	p.io = cfg.IO.NewOwner()
	p.store = store.New(store.Config{
		FS: cfg.FS, Dir: dir, Seals: cfg.Limits.Seals, Doubtful: p.upkeep.olderEntries.possible,
		Env: segment.Env{
			Files: cfg.Files, Buffer: p.manager.buffer, IO: p.io, Clock: cfg.Clock, Logger: p.logger, NewID: p.newID,
			Changed: p.upkeep.changed,
		},
	})
	integrityConfig := &integrity.Config{
		Node: &p.manager.integrity, Partition: integrityEnv{p}, Store: p.store, Logger: p.logger, Topic: p.topic, Index: p.index,
	}
	p.health = integrity.NewHealth(integrityConfig)
	p.repairer = integrity.NewRepairer(integrityConfig, p.health)
	p.checker = integrity.NewConsistencyChecker(integrityConfig, p.health)
	catchupConfig := &catchup.Config{
		Node: &p.manager.catchup, Partition: catchupEnv{p}, Store: p.store, Logger: p.logger, Topic: p.topic, Index: p.index,
	}
	p.server = catchup.NewServer(catchupConfig)
	p.stager = catchup.NewStager(catchupConfig)

	p.machine = state.New(state.Config{
		Group: p.raftGroup, Clock: cfg.Clock, Logger: p.logger, ActiveProducers: cfg.Limits.ActiveProducers,
		Totals: &p.manager.stats.producers, Account: budget.AccountOf(p.topic), Applied: p.checker.NoteApplied,
	})
	p.offsets = p.machine.Offsets()
	p.backlog = backlog.New(&p.manager.backlogs)
	p.role = role.New(p.raftGroup, p.machine, p.backlog)
	p.appender = appender.New(appender.Config{
		Store: p.store, Logger: p.logger, Segments: p.manager.segmentsOf(p.topic), Placed: p.role.Placed,
		FreeReserve: p.manager.freeReserve,
	})
	p.reader = reader.New(reader.Config{
		Machine: p.machine, Role: p.role, Store: p.store, Health: p.health, Cleaned: &p.checker.Cleaned,
		Logger: p.logger,
	})

	p.meter = trafficMeter{node: &p.manager.traffic, topic: p.topic}
	p.held = heldBatches{holder: cfg.Remote, raftGroup: p.raftGroup}
	p.watchers = new(Watchers)
	p.manager.connect(p)
}

// connect gives upkeep, joining, Tier, Mirror and Shares what they need of their partition and of the node.
func (m *Manager) connect(p *Partition) {
	clk := m.cfg.Clock
	config := func() TopicConfig { return m.topicConfig(p.topic) }
	enqueue := func(t task) { m.enqueue(p, t) }

	p.upkeep.upkeepEnv = upkeepEnv{
		machine: p.machine, role: p.role, store: p.store, clock: clk, logger: p.logger,
		flushInterval: m.cfg.Limits.FlushInterval, nodeUnflushed: &m.unflushed, nodeEnding: &m.ending,
		producers: &m.stats.producers, config: config, enqueue: enqueue, storageFailed: p.storageFailed,
		markDirty: func() { m.markDirty(p) }, freeReserve: m.freeReserve, writable: m.writable,
		lastCheckpoint: func() (wal.Checkpoint, error) {
			cp, _, err := m.cfg.Host.Checkpoint(p.logID)
			return cp, err
		},
	}
	p.joining = joining{
		machine: p.machine, role: p.role, held: &p.held,
		join: func(req JoinRequest, done func(int64, error)) { m.join(&p.identity, req, done) },
	}
	p.tier.tierEnv = tierEnv{
		raftGroup: p.raftGroup, folder: objformat.FolderOf(p.topicID, p.index), bucket: m.cfg.Bucket, clock: clk,
		machine: p.machine, offsets: p.offsets, role: p.role, store: p.store, reader: p.reader, health: p.health,
		config: config, enqueue: enqueue, pinned: p.server.Pinned, copying: p.stager.Busy,
		writable: func() error { return m.writable(p.internal) },
	}
	p.mirror = Mirror{
		machine: p.machine, offsets: p.offsets, role: p.role, clock: clk, localStart: p.tier.LocalStart,
		writable:   func() error { return m.writable(false) },
		recovering: func() bool { return m.recovering(p) },
	}

	p.shares.applied = p.machine.ShareView()
	p.shares.sharesEnv = sharesEnv{
		machine: p.machine, offsets: p.offsets, role: p.role, clock: clk, logger: p.logger,
		counts: &m.stats.shares, budget: &m.stats.scheduleBudget,
		fetch: p.Fetch, noteFetched: p.NoteFetched, config: config, startUnder: p.tier.startUnder,
		deadRecords: func(group string) {
			if m.cfg.DeadRecords != nil {
				m.cfg.DeadRecords(p, group)
			}
		},
		needs: func(group string) ShareNeeds {
			if m.cfg.ShareNeeds == nil {
				return ShareNeeds{}
			}
			return m.cfg.ShareNeeds(group, p.topic)
		},
	}
}

// Receive implements multiraft.StateMachine. It only routes messages: work that needs a disk is left to the manager's
// steps.
func (p *Partition) Receive(env transport.Envelope, from multiraft.Peer) {
	switch env.Kind {
	case transport.KindDeltaRequest:
		p.server.Receive(env.Body, from)
	case transport.KindProof:
		p.checker.Receive(env.Body, from)
	case transport.KindHandover:
		p.shares.receive(env.Body)
	case transport.KindDeltaChunk:
		c, err := catchup.DecodeChunk(env.Body)
		if err != nil { // the chunk is requested again when the retry timer fires
			p.logger.Warn("delta chunk dropped", "from", from.Node, "error", err)
			return
		}
		p.manager.catchup.Arrived(&c, from.Node)
		switch {
		case p.repairer.Receive(c, from):
			p.manager.enqueue(p, taskRepair)
		case p.stager.Receive(c, from):
			p.manager.enqueue(p, taskStage)
		}
	}
}

// Damage is a segment with corruption.
type Damage = integrity.Damage

// Damage returns the known corruption of this replica.
func (p *Partition) Damage() []Damage { return p.health.Damage() }

// Scrub begins a pass over the partition's records on disk. One caller at a time may use it.
func (p *Partition) Scrub() *integrity.Scrub { return integrity.NewScrub(p.health, p.checker) }

// schedule has a task run once d has passed; 0 means at once.
func (p *Partition) schedule(t task, d time.Duration) {
	if d <= 0 {
		p.manager.enqueue(p, t)
		return
	}
	p.manager.later(d, func() { p.manager.enqueue(p, t) })
}

// integrityEnv is a partition as package integrity sees it.
type integrityEnv struct{ *Partition }

var _ integrity.Partition = integrityEnv{}

func (e integrityEnv) LogStart() int64 { return e.tier.LocalStart() }

func (e integrityEnv) Copying() bool { return e.stager.Busy() }

func (e integrityEnv) CompactionPaused() bool { return e.upkeep.compactionPauses.Load() > 0 }

func (e integrityEnv) Fenced() bool { return e.role.Fault() != nil }

func (e integrityEnv) SavedIndex() uint64 { return uint64(e.upkeep.savedIndex.Load()) }

func (e integrityEnv) SaveDurably() { e.upkeep.saveDurably() }

func (e integrityEnv) Raft() integrity.Replica {
	if r := e.role.Raft(); r != nil {
		return r
	}
	return nil
}

func (e integrityEnv) Applied(f func(at *integrity.Point)) { e.machine.UpdateChecksum(f) }

func (e integrityEnv) MarkDirty() { e.manager.markDirty(e.Partition) }
func (e integrityEnv) WakeAll()   { e.wakeAll() }

func (e integrityEnv) StorageFailed(op string, err error) error { return e.storageFailed(op, err) }

func (e integrityEnv) Schedule(s integrity.Step, d time.Duration) {
	e.schedule([...]task{integrity.Repair: taskRepair, integrity.Prove: taskProof, integrity.Flush: taskFlush}[s], d)
}

// catchupEnv is a partition as package catchup sees it.
type catchupEnv struct{ *Partition }

var _ catchup.Partition = catchupEnv{}

func (e catchupEnv) LogStart() int64 { return e.tier.LocalStart() }

func (e catchupEnv) ReadVerified(class iosched.Class, offset, limit int64, maxBytes int) ([]byte, error) {
	if err := e.health.Refusal(); err != nil {
		return nil, err
	}
	b, _, err := e.health.Read(segment.Request{Offset: offset, Limit: limit, MaxBytes: maxBytes, Class: class})
	return b, err
}

func (e catchupEnv) SegmentConfig() segment.Config { return e.manager.topicConfig(e.topic).Segment }
func (e catchupEnv) TakeSlot() bool                { return e.manager.takeSlot(e.Partition) }
func (e catchupEnv) ReleaseSlot()                  { e.manager.releaseSlot() }

func (e catchupEnv) StorageFailed(op string, err error) error { return e.storageFailed(op, err) }

func (e catchupEnv) Schedule(s catchup.Step, d time.Duration) {
	e.schedule([...]task{catchup.Serve: taskServe, catchup.Stage: taskStage, catchup.Retire: taskRetire}[s], d)
}
