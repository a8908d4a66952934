package multiraft

import (
	"fmt"
	"log/slog"
	"sync/atomic"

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
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// noNode stands in place of a node id if the node is unknown. 0 is a valid node id.
const noNode = roster.NoNode

// noTerm stands in place of a term if there is none. Raft's terms begin at 1.
const noTerm uint64 = 0

// Replica is this node's member of one Raft group. Its exported methods are safe for concurrent
// use, and never wait for the shard unless they take a context.
//
// It connects raft, the log and the state machine with its parts, which hold its state. It shows a part what has
// happened, and carries out what the part decides. No part knows the Replica.
//
// An entry is committed, then applied, and then raft is told that it is applied. Only after that may it leave
// the log. So from open on the indexes are in this order, and none of them decreases:
//
//	journal.Applied() <= applied <= journal.Commit()
type Replica struct {
	// These fields never change once the replica is registered.
	svc       *Service
	shard     *shard
	applier   *applier
	class     replicaClass
	topic     string
	partition int32
	raftGroup uint64
	id        uint64 // the replica's, as raft knows it
	logID     uint64 // the id of log; differs from raftGroup only if RegisterOptions.Log was set
	log       *wal.Group
	roster    *roster.Roster
	sm        StateMachine
	logger    *slog.Logger

	// smClosed says that sm is closed. Only the applier uses it.
	smClosed bool

	published

	// The shard uses these parts. Each says which of its methods other goroutines may call.
	queue      proposals.Queue
	waiters    proposals.Waiters
	confs      membership.History
	journal    journal.Writer
	succession succession.State
	caching    caching.State

	onShard
}

// published is the state that any goroutine may read. It is read without locks, so its fields may
// not belong to the same moment.
type published struct {
	// applied is the index of the last entry or snapshot in the state machine. It begins at the log's checkpoint.
	// The applier raises it before it answers the waiters, and before it tells the shard.
	//
	// Invariant: applied <= journal.Commit(), once the replica is open.
	// Invariant: no write to the log replaces an entry at or below applied (journal.Writer.BrokenRule).
	applied atomic.Uint64

	view   atomic.Pointer[view] // never nil; a stored view is not changed
	fenced atomic.Bool          // once set, it stays set
}

// view is a replica's knowledge of its Raft group's leader.
type view struct {
	term       uint64
	leader     uint64 // the leader's replica id, or raft.None
	leaderNode int32  // the leader's node, or noNode
	isLeader   bool
	ready      bool // this replica leads, and has applied the no-op of term
}

// leadsIn says whether this replica is the leader of term.
func (v *view) leadsIn(term uint64) bool { return v.isLeader && v.term == term }

// awaitsNoop says whether this replica leads, but has yet to apply the no-op of its term.
func (v *view) awaitsNoop() bool { return v.isLeader && !v.ready }

// onShard is the state that only the replica's shard uses.
type onShard struct {
	rn        *raft.RawNode // nil until open has succeeded
	store     storage
	listed    listed
	stopped   bool
	tickCount uint64

	lead      leadership.State
	followers followers.Tracker
	catchUp   followers.CatchUp
	reads     reads.Queue
	lineage   lineage.Checker
	notices   quiet.Notices
	sleep     quiet.Sleep
	flow      admission.Flow[*Replica]

	ineligible bool // the replica should not lead, because its records or its log are corrupt

	// quarantine is the corruption for which the replica will be fenced, at tick quarantineAt at
	// the latest. Nil: there is none.
	quarantine   *DamagedError
	quarantineAt uint64
}

func newReplica(s *Service, log *wal.Group, o RegisterOptions) *Replica {
	r := &Replica{
		svc:       s,
		class:     replicaClass{topic: o.Topic, preferred: o.Preferred},
		topic:     o.Topic,
		partition: o.Partition,
		raftGroup: o.Group,
		id:        o.Replica,
		logID:     o.Log,
		log:       log,
		sm:        o.SM,
		logger:    s.cfg.Logger.With("topic", o.Topic, "partition", o.Partition, "group", o.Group),
		roster:    roster.New(o.Group, o.Replica, s.cfg.Sender, o.Members),
	}

	r.ineligible = o.Ineligible
	r.view.Store(&view{leaderNode: noNode})
	if placer, ok := o.SM.(wal.Placer); ok {
		log.SetPlacer(placer)
	}

	election := uint64(s.cfg.ElectionTicks)
	r.lead = leadership.New(leadership.Config{
		Self: r.id, ElectionTicks: election, Spread: mix(r.id), Campaign: o.Campaign,
	})
	r.followers = followers.New(followers.Config{
		Self: r.id, ElectionTicks: election, MaxEntryBytes: s.cfg.MaxEntryBytes,
		KeepTimes: o.KeepTimes, Urgent: o.TellAtOnce,
		Roster: r.roster, Queues: s.sendQueues, Log: log, Clock: s.cfg.Clock,
	})
	r.caching.Init(caching.Config{Self: r.id, ElectionTicks: election, Cacher: o.Cacher, Roster: r.roster, Log: log})
	r.succession.Init()
	r.notices = quiet.NewNotices(o.TellAtOnce)
	r.flow = admission.Flow[*Replica]{Owner: r, Topic: o.Topic}

	// The state machine begins at the log's checkpoint.
	cp := log.Checkpoint()
	log.SetApplied(cp.Index)
	r.applied.Store(cp.Index)
	r.journal.Init(o.Log, o.Topic, cp.Index, &s.backlog)
	r.confs.Reset(cp.Index, confOf(cp))
	return r
}

// open makes the RawNode from the log's contents. It runs on the shard.
func (r *Replica) open() {
	r.store = storage{replica: r, log: r.log}
	hs, _, _ := r.store.InitialState()
	r.journal.Open(hs)

	cfg := &r.svc.cfg
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        r.id,
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             cfg.HeartbeatTicks,
		Storage:                   &r.store,
		Applied:                   r.applied.Load(),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             uint64(cfg.MaxEntryBytes),
		MaxCommittedSizePerReady:  8 << 20,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          max(cfg.MaxInflightBytes, uint64(cfg.MaxEntryBytes)),
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    &raftLogger{l: r.logger},
	})
	if err != nil {
		r.fence(fmt.Errorf("opening the group: %w", err))
		return
	}

	r.rn = rn
	decision := r.lead.Start(r.observe())
	r.act(decision)
}

// Topic returns the topic's name.
func (r *Replica) Topic() string { return r.topic }

// Partition returns the partition's index.
func (r *Replica) Partition() int32 { return r.partition }

// GroupID returns the id of the Raft group.
func (r *Replica) GroupID() uint64 { return r.raftGroup }

// ID returns the id of this replica.
func (r *Replica) ID() uint64 { return r.id }

// Status returns the published state. Its parts may be a moment apart.
func (r *Replica) Status() Status {
	v := r.currentView()
	return Status{
		Term: v.term, Commit: r.journal.Commit(), Applied: r.applied.Load(), ConfIndex: r.confs.Since(),
		Leader: v.leader, LeaderNode: v.leaderNode, IsLeader: v.isLeader, Ready: v.ready,
		Transferring: v.isLeader && r.succession.Transferring(),
	}
}

// currentView returns the published view. A fenced replica leads nothing, regardless of the view
// that its shard published last.
func (r *Replica) currentView() *view {
	v := r.view.Load()
	if v.isLeader && r.fenced.Load() {
		return &view{term: v.term, leaderNode: noNode}
	}
	return v
}

// Term returns the current raft term, which is the leader epoch.
func (r *Replica) Term() uint64 { return r.view.Load().term }

// AppliedIndex returns the highest index applied to the state machine.
func (r *Replica) AppliedIndex() uint64 { return r.applied.Load() }

// LeaderID returns the leader's replica id, 0 if it is unknown.
func (r *Replica) LeaderID() uint64 { return r.view.Load().leader }

// IsLeader says whether this replica considers itself the leader. It may serve only once
// Status().Ready.
func (r *Replica) IsLeader() bool { return r.currentView().isLeader }

// Fenced says whether the replica was stopped after corruption or a violated invariant.
func (r *Replica) Fenced() bool { return r.fenced.Load() }

// Placed returns the extent and position of an entry's data, or the zero value if the data is in no
// extent.
func (r *Replica) Placed(index uint64) extent.Location { return r.log.Placed(index) }

// Members returns where the replicas of the Raft group are. The slice is read-only.
func (r *Replica) Members() []Member { return r.roster.Members() }

// SetMembers sets where the replicas of the Raft group are, as the metadata image has them.
func (r *Replica) SetMembers(m []Member) { r.roster.Set(m) }

// MemberIDs returns the voters and learners of the last configuration that was applied. A replica
// may be named twice. Members lacks the newest of them while the metadata image is outdated.
func (r *Replica) MemberIDs() []uint64 { return r.confs.IDs() }

// Peers returns the other replicas of the Raft group.
func (r *Replica) Peers() []Peer { return r.roster.Peers() }

// notLeader returns the error for a request that this replica can't serve. It never refers the caller to this replica.
func (r *Replica) notLeader() *NotLeaderError {
	v := r.view.Load()
	e := &NotLeaderError{Group: r.raftGroup, Term: v.term, LeaderNode: v.leaderNode}
	if v.isLeader {
		e.LeaderNode = noNode
	}
	return e
}

// stoppedError returns the error for callers of a replica that is stopped or fenced.
func (r *Replica) stoppedError() error {
	if r.fenced.Load() {
		return ErrFenced
	}
	return ErrStopped
}

// halted says whether the replica is stopped or fenced. Only the shard may call it.
func (r *Replica) halted() bool { return r.stopped || r.fenced.Load() }

// running says whether the replica is open and not halted. Only the shard may call it.
func (r *Replica) running() bool { return !r.halted() && r.rn != nil }
