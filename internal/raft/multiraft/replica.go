package multiraft

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/admission"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// noNode stands in place of a node id if the node is unknown. 0 is a valid node id.
const noNode = -1

// noTerm stands in place of a term if there is none. Raft's terms begin at 1.
const noTerm uint64 = 0

// Replica is this node's member of one Raft group. Its exported methods are safe for concurrent
// use, and never wait for the shard unless they take a context.
//
// An entry is committed, then applied, and then raft is told that it is applied. Only after that may it leave
// the log. So from open on the indexes are in this order, and none of them decreases:
//
//	raftApplied <= applied <= commit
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
	sm        StateMachine
	logger    *slog.Logger

	// smClosed says that sm is closed. Only the applier uses it.
	smClosed bool

	published
	waiters waiterList // has its own lock

	mu      sync.Mutex // guards members
	members []Member   // replaced as a whole, never changed

	onShard
}

// published is the state that any goroutine may read. It is read without locks, so its fields may
// not belong to the same moment.
type published struct {
	// commit is the highest index that this replica knows to be committed. It is the shard's copy of hard.Commit
	// for other goroutines. The entries up to it need not be on this node's disk yet, and it may be lower
	// after a restart.
	commit atomic.Uint64

	// applied is the index of the last entry or snapshot in the state machine. It begins at the log's checkpoint.
	// The applier raises it before it answers the waiters, and before it tells the shard.
	//
	// Invariant: applied <= commit, once the replica is open.
	// Invariant: no write to the log replaces an entry at or below applied (brokenRule).
	applied atomic.Uint64

	// confPosted is the index of the last membership change that the applier has posted to the shard, or 0. The
	// applier raises it before the state machine gets the entry, so it may be above applied.
	//
	// Invariant: confApplied <= confPosted <= commit.
	confPosted atomic.Uint64

	view         atomic.Pointer[view]    // never nil; a stored view is not changed
	conf         atomic.Pointer[confRun] // the last configuration in confs; never nil
	fenced       atomic.Bool             // once set, it stays set
	transferring atomic.Bool             // see Status
	queuedBytes  atomic.Int64            // accepted by Enqueue and not prepared yet
}

func (p *published) setConf(index uint64, cs *raftpb.ConfState) { p.conf.Store(&confRun{index, cs}) }

// MemberIDs returns the voters and learners of the last configuration that was applied. A replica
// may be named twice. Members lacks the newest of them while the metadata image is outdated.
func (p *published) MemberIDs() []uint64 {
	cs := p.conf.Load().state
	return slices.Concat(cs.GetVoters(), cs.GetVotersOutgoing(), cs.GetLearners(), cs.GetLearnersNext())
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
	active    bool // in the shard's list of replicas with work
	stopped   bool
	tickCount uint64
	backlog   int64 // bytes of entries that were received and not given to the log yet

	// hard is the last hard state that raft has asked to write. A new term or vote goes to the log at once, with
	// a sync. A new commit index waits for the next write.
	//
	// Invariant: Term and Commit never decrease, and a vote does not change within its term (brokenRule).
	hard *raftpb.HardState

	// savedCommit is the commit index that was last given to the log with a sync, or that open found there.
	// The sync may still be under way.
	//
	// Invariant: savedCommit <= hard.Commit.
	savedCommit uint64

	// raftApplied is the index up to which raft has been told that entries are applied. Raft may read the
	// committed entries above it at any time, so they are neither evicted nor checkpointed (rule 10).
	//
	// Invariant: raftApplied <= applied. It trails because the applier tells the shard through its inbox.
	raftApplied uint64

	// checkpoints wait, in the order of their requests, until raftApplied has reached their index.
	//
	// Invariant: the index of the first one is above raftApplied.
	checkpoints []checkpoint

	// restored is the index of the last snapshot that raft has accepted since open, or 0. Raft uses the
	// snapshot's configuration since then, although the applier may still be at earlier entries.
	//
	// Invariant: restored <= hard.Commit.
	// Invariant: restored <= raftApplied, unless installing is set.
	restored   uint64
	installing bool // the snapshot is being written to log and state: no Ready is taken meanwhile

	// confApplied is the index of the last membership change that applyConf has handled, or 0. While it is below
	// confPosted, confs may lack a change that the state machine has applied.
	//
	// Invariant: confApplied <= confPosted.
	confApplied uint64
	confs       confHistory

	proposing
	reads      readQueue
	history    history
	lead       leadership.State
	succession succession
	ineligible bool // the replica should not lead, because its records or its log are corrupt

	// quarantine is the corruption for which the replica will be fenced, at tick quarantineAt at
	// the latest. Nil: there is none.
	quarantine   *DamagedError
	quarantineAt uint64

	sleep   sleepState
	lag     lag
	notices notices
	caching caching
	catchUp
}

// proposing holds each request for a log entry, from its acceptance until raft has numbered its
// entry.
type proposing struct {
	// These requests are not proposed yet, so they are certainly in no log.
	queue     []Proposal
	confQueue []confProposal // membership changes
	confirms  []func(error)  // callers of Confirm

	// These are proposed, and get their indexes from the next Ready (bind).
	prepared    []prepared
	confWaiters []confWaiter
	confirming  func(error) // answers the callers of Confirm; nil: there are none

	// written is the index that this replica last acknowledged to itself as a leader, after a write of its log.
	// It may be from an earlier term, so it is only a hint for gathering proposals (pipeline).
	written uint64

	fencedPeers []fencedPeer // see ConfirmWithout
	resigning   *resignation // holds the queue back; nil: the leader does not step down
	former      formerTerm
	overdue     bool // set during proposeGathered
	flushing    bool // set during proposeAll
	flow        admission.Flow[*Replica]
}

// catchUp is the state of leader and follower while the follower catches up.
type catchUp struct {
	staging      *staging
	snapshotEnds map[uint64]uint64    // replicas that were offered a snapshot, with the tick at which the attempt counts as failed
	copyFails    map[uint64]bool      // see Progress.CopyFails, while this replica leads
	allowances   map[uint64]allowance // of learners, while this replica leads
	asked        allowanceRequest
	lastAppends  map[uint64]appendStart // the last one with entries to each follower, while this replica leads
	lostTo       map[uint64]bool        // replicas to which a message was lost since their last request for chunks
	contacts     map[uint64]contact     // of followers, while this replica leads; nil: they are not recorded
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
		members:   slices.Clone(o.Members),
	}

	r.snapshotEnds = make(map[uint64]uint64)
	r.copyFails = make(map[uint64]bool)
	if o.KeepTimes {
		r.contacts = make(map[uint64]contact)
	}

	r.lead = leadership.New(leadership.Config{
		Self: r.id, ElectionTicks: uint64(s.cfg.ElectionTicks), Spread: mix(r.id), Campaign: o.Campaign,
	})
	r.ineligible = o.Ineligible
	r.succession = succession{from: noNode, campaign: leadership.Startup}
	r.view.Store(&view{leaderNode: noNode})

	r.notices.tellAtOnce = o.TellAtOnce
	r.flow = admission.Flow[*Replica]{Owner: r, Topic: o.Topic}
	if placer, ok := o.SM.(wal.Placer); ok {
		log.SetPlacer(placer)
	}
	r.caching.sm = o.Cacher

	// The state machine begins at the log's checkpoint.
	cp := log.Checkpoint()
	log.SetApplied(cp.Index)
	r.applied.Store(cp.Index)
	r.raftApplied = cp.Index
	r.confs.reset(cp.Index, confOf(cp))
	r.setConf(cp.Index, r.confs.last())
	return r
}

// open makes the RawNode from the log's contents. It runs on the shard.
func (r *Replica) open() {
	r.store = storage{replica: r, log: r.log}
	hs, _, _ := r.store.InitialState()
	r.hard = hs
	r.savedCommit = hs.GetCommit()
	r.commit.Store(hs.GetCommit())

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
		Term: v.term, Commit: r.commit.Load(), Applied: r.applied.Load(), ConfIndex: r.conf.Load().from,
		Leader: v.leader, LeaderNode: v.leaderNode, IsLeader: v.isLeader, Ready: v.ready,
		Transferring: v.isLeader && r.transferring.Load(),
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
func (r *Replica) Members() []Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

// SetMembers sets where the replicas of the Raft group are, as the metadata image has them.
func (r *Replica) SetMembers(m []Member) {
	m = slices.Clone(m)
	r.mu.Lock()
	r.members = m
	r.mu.Unlock()
}

// nodeOf returns the node that a replica is on, or noNode and false if it is unknown.
func (r *Replica) nodeOf(replica uint64) (node int32, ok bool) {
	for _, m := range r.Members() {
		if m.Replica == replica {
			return m.Node, true
		}
	}
	return noNode, false
}

// Peers returns the other replicas of the Raft group.
func (r *Replica) Peers() []Peer {
	members := r.Members()
	out := make([]Peer, 0, len(members))
	for _, m := range members {
		if m.Replica != r.id {
			out = append(out, r.peer(m.Replica, m.Node))
		}
	}
	return out
}

func (r *Replica) peer(replica uint64, node int32) Peer {
	return NewPeer(node, r.raftGroup, r.id, replica, r.svc.cfg.Sender)
}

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
