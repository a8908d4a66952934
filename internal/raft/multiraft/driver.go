package multiraft

import (
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"

	"github.com/chronik-go/chronik/internal/raft/multiraft/admission"
	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/journal"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/lineage"
	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/multiraft/reads"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
	"github.com/chronik-go/chronik/internal/raft/multiraft/succession"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// driver has the state of a replica that only its shard uses. It connects raft, the log and the state machine with its
// parts. It shows a part what has happened, and carries out what the part decides. No part knows the driver.
//
// An entry is committed, then applied, and then raft is told that it is applied. Only after that may it leave
// the log. So from open on the indexes are in this order, and none of them decreases:
//
//	journal.Applied() <= replica.applied <= journal.Commit()
type driver struct {
	// These fields never change once the replica is registered. So callbacks on other goroutines may read them.
	replica *Replica
	svc     *Service
	shard   *shard
	applier *applier
	machine *machine // only passed to the applier
	id      uint64
	log     *wal.Group
	roster  *roster.Roster
	sm      StateMachine
	logger  *slog.Logger

	rn        *raft.RawNode // nil until open has succeeded
	view      *view         // always the one that the replica publishes
	listed    listed
	stopped   bool
	tickCount uint64

	// The parts for requests.
	queue proposals.Queue
	flow  admission.Flow[*driver]
	reads reads.Queue

	// The parts for the log.
	store   storage
	journal journal.Writer
	confs   membership.History
	lineage lineage.Checker
	caching caching.State

	// The parts for leadership.
	lead       leadership.State
	succession succession.State
	corruption corruption

	// The parts for replication.
	followers followers.Tracker
	catchUp   followers.CatchUp
	notices   quiet.Notices
	sleep     quiet.Sleep
}

// newDriver makes a replica's driver, with its handle and its machine. Service.Register assigns shard and applier.
func newDriver(s *Service, log *wal.Group, o RegisterOptions) *driver {
	r := newReplica(s, log, o)
	d := &driver{replica: r, svc: s, id: r.id, log: log, roster: r.roster, sm: o.SM, logger: r.logger}
	d.machine = &machine{replica: r, sm: o.SM, confs: &d.confs}

	r.queue = &d.queue
	r.confs = &d.confs
	r.journal = &d.journal
	r.succession = &d.succession
	r.caching = &d.caching

	d.view = &view{leaderNode: noNode}
	r.view.Store(d.view)
	if placer, ok := o.SM.(wal.Placer); ok {
		log.SetPlacer(placer)
	}

	election := uint64(s.cfg.ElectionTicks)
	d.lead = leadership.New(leadership.Config{
		Self: d.id, ElectionTicks: election, Spread: mix(d.id), Campaign: o.Campaign,
	})
	d.followers = followers.New(followers.Config{
		Self: d.id, ElectionTicks: election, MaxEntryBytes: s.cfg.MaxEntryBytes,
		KeepTimes: o.KeepTimes, Urgent: o.TellAtOnce,
		Roster: d.roster, Queues: s.sendQueues, Log: log, Clock: s.cfg.Clock,
	})
	d.caching.Init(caching.Config{Self: d.id, ElectionTicks: election, Cacher: o.Cacher, Roster: d.roster, Log: log})
	d.succession.Init()
	d.corruption.setIneligible(o.Ineligible)
	d.notices = quiet.NewNotices(o.TellAtOnce)
	d.flow = admission.Flow[*driver]{Owner: d, Topic: o.Topic}

	// The state machine begins at the log's checkpoint.
	cp := log.Checkpoint()
	log.SetApplied(cp.Index)
	r.applied.Store(cp.Index)
	d.journal.Init(o.Log, o.Topic, cp.Index, &s.backlog)
	d.confs.Reset(cp.Index, confOf(cp))
	return d
}

// open makes the RawNode from the log's contents.
func (d *driver) open() {
	cfg := &d.svc.cfg
	d.store = storage{storageEnv: storageEnv{
		log: d.log, journal: &d.journal, confs: &d.confs, followers: &d.followers, sm: d.sm, logger: d.logger,
		prefetchBytes: uint64(cfg.PrefetchBytes),
		observe:       d.observeFollowers,
		noteCatchUp:   d.shard.noteCatchUp,
		loaded:        d.replica.prefetchEnded,
	}}
	hs, _, _ := d.store.InitialState()
	d.journal.Open(hs)

	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        d.id,
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             cfg.HeartbeatTicks,
		Storage:                   &d.store,
		Applied:                   d.replica.applied.Load(),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             uint64(cfg.MaxEntryBytes),
		MaxCommittedSizePerReady:  8 << 20,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          max(cfg.MaxInflightBytes, uint64(cfg.MaxEntryBytes)),
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    &raftLogger{l: d.logger},
	})
	if err != nil {
		d.replica.fence(fmt.Errorf("opening the group: %w", err))
		return
	}

	d.rn = rn
	decision := d.lead.Start(d.observe())
	d.act(decision)
}

// halted says whether the replica is stopped or fenced.
func (d *driver) halted() bool { return d.stopped || d.replica.fenced.Load() }

// running says whether the replica is open and not halted.
func (d *driver) running() bool { return !d.halted() && d.rn != nil }
