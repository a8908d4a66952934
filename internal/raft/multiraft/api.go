package multiraft

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// StateMachine is the state that a Raft group replicates: a topic partition, or the cluster's
// metadata.
//
// Two goroutines call it. The replica's shard calls Prepare, Abort, LeaderReady, LeaderLost,
// Snapshot, Stage and Receive, one at a time. The replica's applier calls
// Apply and Install, one at a time, and Close at the end. Both run concurrently, so an
// implementation guards their shared state. Methods called by the shard must not wait for a disk,
// the network or another Raft group.
type StateMachine interface {
	// Prepare turns the first proposals of props into the data of one log entry. It is called only
	// while the replica leads term and has applied the term's no-op. It makes all decisions
	// (offsets, duplicates, time), based on the applied state and on the entries that it has
	// prepared before in this term.
	//
	// It takes at least one proposal, and stays within maxBytes unless the first proposal alone is
	// larger. The results are:
	//   - data is the entry, nil if there is nothing to propose.
	//   - bound lists the proposals that are in the entry. The caller calls their Done when the
	//     outcome is known. bound may share the array of props.
	//   - taken counts all proposals that it took. Those that are not in bound need no entry,
	//     because they are refused or can be answered from the state. Prepare itself calls their
	//     Done.
	Prepare(term uint64, props []Proposal, maxBytes int) (data []byte, bound []Proposal, taken int)
	// Abort undoes the last Prepare, because raft did not take its entry. The bound proposals are
	// offered to Prepare again, or end with an error.
	Abort()
	// Apply applies committed entries, in log order, without gaps. They include entries without
	// data (the no-op of a term, membership changes), so that the applied index and term are known.
	// Apply must not read a clock or configs, so that all replicas come to the same state. An error
	// fences the replica. So it is for corruption, never for a command that is refused.
	Apply(entries []*raftpb.Entry) error
	// LeaderReady says that this replica leads term and has applied the term's no-op: it may serve
	// and prepare.
	LeaderReady(term uint64)
	// LeaderLost says that the replica no longer leads term. From now on, entries that were
	// prepared and not applied must not influence a decision.
	LeaderLost(term uint64)
	// Snapshot describes the applied state for a follower that needs entries which the log no
	// longer has. It returns index and term of the last applied entry, and data for Stage and
	// Install. It must be fast.
	Snapshot() (index, term uint64, data []byte, err error)
	// Stage fetches the data that a snapshot describes and makes it durable, without making it
	// visible. done is called once, from any goroutine. A newer Stage replaces an older one, whose
	// done gets an error. source is the leader's replica. Stage may complete snap.Data before it
	// calls done with nil.
	Stage(snap *raftpb.Snapshot, source Peer, done func(error))
	// Install makes a staged snapshot the state. By then the log has a durable checkpoint for the
	// snapshot, so after a crash the replica starts with this state.
	Install(snap *raftpb.Snapshot) error
	// Receive takes a message of a kind that only the state machine knows, from another replica. A
	// partition, for example, asks its leader for segment bytes (transport.KindDeltaRequest).
	Receive(env transport.Envelope, from Peer)
	// Close releases everything. No other call follows.
	Close() error
}

// LocalKeeper is implemented by a StateMachine whose checkpoints have a local part.
type LocalKeeper interface {
	// LocalFor returns the local part for the checkpoint that installs the staged snapshot at an
	// index. It must not be older than any that Replica.CheckpointLocal was given. The shard
	// calls it.
	LocalFor(index uint64) []byte
}

// ReaderAware is implemented by a StateMachine that need not be current on every follower.
type ReaderAware interface {
	// Unread says that nobody reads this replica while it follows. The shard calls it.
	Unread() bool
}

// Cacher says which entries of a StateMachine may be acknowledged before they are synced.
type Cacher = caching.Cacher

// Proposal is a caller's request to add data to the log of a Raft group.
type Proposal = proposals.Proposal

// Delaying is implemented by a StateMachine that keeps proposals for a while before it enqueues them.
type Delaying interface {
	// ReleaseDelayed enqueues them all, and reports whether there were any. The shard calls it before it transfers the
	// leadership.
	ReleaseDelayed() (released bool)
}

// Peer is a replica on another node.
type Peer = roster.Peer

// NewPeer makes a Peer. Outside of this package it is for tests that drive a StateMachine without a
// Service.
func NewPeer(node int32, raftGroup, self, replica uint64, s Sender) Peer {
	return roster.NewPeer(node, raftGroup, self, replica, s)
}

// Sender sends envelopes to nodes. It reports those that it drops through Service.HandleDropped.
type Sender = roster.Sender

var (
	// ErrNotLeader means that this replica does not lead, and that the proposal is not in the log.
	ErrNotLeader = proposals.ErrNotLeader
	// ErrUnknownOutcome means that it is not known whether the proposal is in the log.
	ErrUnknownOutcome = proposals.ErrUnknownOutcome
	// ErrOverloaded is for callers that bound their proposals. It means that the rejected one is not in the log.
	ErrOverloaded = errors.New("too many bytes in flight")
	// ErrStopped means that the replica or the node is stopping, and that the proposal is not in
	// the log.
	ErrStopped = errors.New("stopped")
	// ErrFenced means that the replica was stopped after corruption or a violated invariant.
	ErrFenced = errors.New("replica fenced")
)

// NotLeaderError is an ErrNotLeader that names the leader as far as it is known.
type NotLeaderError = proposals.NotLeaderError

// Member says which node a replica is on.
type Member = leadership.Member

// Status is the published state of a replica.
type Status struct {
	Term       uint64
	Commit     uint64
	Applied    uint64
	ConfIndex  uint64 // a replica that has applied this far knows the present members
	Leader     uint64 // replica id, 0 if unknown
	LeaderNode int32  // -1 if unknown
	IsLeader   bool
	// Ready says that the replica leads and has applied the no-op of its term, so it may serve.
	Ready bool
	// Transferring says that a planned leadership transfer is under way, so that new proposals are likely to fail.
	Transferring bool
}
