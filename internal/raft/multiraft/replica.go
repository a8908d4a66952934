package multiraft

import (
	"log/slog"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// noNode stands in place of a node id if the node is unknown. 0 is a valid node id.
const noNode = roster.NoNode

// noTerm stands in place of a term if there is none. Raft's terms begin at 1.
const noTerm uint64 = 0

// Replica is the handle of this node's member of one Raft group. Its methods are safe for concurrent use, and never
// wait for the shard unless they take a context.
//
// It has only the state that any goroutine may use. The rest belongs to the replica's driver on the shard, and to its
// machine on the applier. It has no pointer to either: a request is posted to the shard, which passes it the driver.
type Replica struct {
	// These fields never change once the replica is registered.
	svc       *Service
	shard     *shard
	class     replicaClass
	topic     string
	partition int32
	raftGroup uint64
	id        uint64 // the replica's, as raft knows it
	logID     uint64 // the id of log; differs from raftGroup only if RegisterOptions.Log was set
	log       *wal.Group
	roster    *roster.Roster
	logger    *slog.Logger

	// The published state is read without locks, so its fields may not belong to the same moment.
	view   atomic.Pointer[view] // never nil; only the driver stores one
	fenced atomic.Bool          // once set, it stays set

	// applied is the index of the last entry or snapshot in the state machine. It begins at the log's checkpoint.
	// The applier raises it before it answers the waiters, and before it tells the shard.
	//
	// Invariant: applied <= journal.Commit(), once the replica is open.
	// Invariant: no write to the log replaces an entry at or below applied (journal.Writer.BrokenRule).
	applied atomic.Uint64

	waiters proposals.Waiters // the driver adds them, and the applier answers them

	// These parts belong to the driver. The handle has only their methods that any goroutine may call.
	queue      queueBytes
	confs      publishedConf
	journal    interface{ Commit() uint64 }
	succession interface{ Transferring() bool }
	caching    interface{ NeedsAllVotes() bool }
}

// queueBytes counts the bytes of the proposals that are in no entry yet (proposals.Queue).
type queueBytes interface {
	Reserve(p Proposal)
	Release(p Proposal)
}

// publishedConf describes the last configuration that was applied (membership.History).
type publishedConf interface {
	IDs() []uint64
	Since() uint64
}

// view is a replica's knowledge of its Raft group's leader. A published view is not changed.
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

// newReplica makes a handle, to which newDriver adds the driver's parts.
func newReplica(s *Service, log *wal.Group, o RegisterOptions) *Replica {
	return &Replica{
		svc:       s,
		class:     replicaClass{topic: o.Topic, preferred: o.Preferred},
		topic:     o.Topic,
		partition: o.Partition,
		raftGroup: o.Group,
		id:        o.Replica,
		logID:     o.Log,
		log:       log,
		logger:    s.cfg.Logger.With("topic", o.Topic, "partition", o.Partition, "group", o.Group),
		roster:    roster.New(o.Group, o.Replica, s.cfg.Sender, o.Members),
	}
}

// post has the shard call f with the replica's driver, unless the replica is stopped or fenced.
func (r *Replica) post(f func(*driver)) { r.request(nil, f) }

// request is like post, but refuse gets an error if f is not called. refuse may be nil.
func (r *Replica) request(refuse func(error), f func(*driver)) {
	r.shard.post(event{replica: r, kind: evCall, call: f, refuse: refuse})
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
