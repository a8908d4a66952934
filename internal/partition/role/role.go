// Package role says whether a partition's replica serves clients, and if not, why. It combines the replica's life cycle
// (registered, fenced, closed) with the leadership that its Raft group and its state machine know.
package role

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// Errors of CheckEpoch. Package partition exports them, and says what they mean to clients.
var (
	ErrFencedLeaderEpoch  = errors.New("leader epoch is fenced")
	ErrUnknownLeaderEpoch = errors.New("leader epoch is not known yet")
)

// Kafka's protocol has -1 for a value that is unknown.
const (
	noEpoch = -1
	noNode  = -1
)

// Replica is a partition's interface to its member in the Raft group: *multiraft.Replica, or a
// simulator's.
type Replica interface {
	// Enqueue offers a proposal; see multiraft.Replica.Enqueue.
	Enqueue(p multiraft.Proposal)
	// ReadIndex calls done with nil once everything committed before the call is applied here.
	ReadIndex(done func(error))
	// RequestCommit asks the leader for the commit index; see multiraft.Replica.RequestCommit.
	RequestCommit()
	// Status returns the replica's published state.
	Status() multiraft.Status
	// CheckpointLocal gives the log a state whose records are durable, and the manifest of their
	// files. done, if set, is called once the checkpoint is durable too.
	CheckpointLocal(index, term uint64, state, local []byte, done func(error))
	// SetIneligible sets whether the replica is ineligible to lead; see
	// multiraft.Replica.SetIneligible.
	SetIneligible(ineligible bool)
	// StepDown ends a corrupt replica's leadership; see multiraft.Replica.StepDown.
	StepDown()
	// Fence takes the replica out of its Raft group; see multiraft.Replica.Fence.
	Fence(err error)
	// Peers returns the Raft group's other replicas.
	Peers() []multiraft.Peer
	// ID returns this replica's id.
	ID() uint64
	// MemberIDs returns the replicas in Raft's own configuration. Peers follows the metadata.
	MemberIDs() []uint64
	// Placed returns where the write-ahead log has the data of an entry in an extent; see
	// wal.Group.
	Placed(index uint64) extent.Location
}

// Role is the role of one replica. It is safe for concurrent use, and takes no lock.
//
// Invariant: a replica that is fenced or closed stays so, and is refused as the leader whatever its term.
type Role struct {
	group   uint64
	machine *state.Machine
	backlog *backlog.Backlog

	replica atomic.Pointer[Replica] // nil until Register
	fault   atomic.Pointer[error]
	closed  atomic.Bool
}

// New returns the role of a replica in a Raft group that is not registered yet.
func New(group uint64, machine *state.Machine, b *backlog.Backlog) *Role {
	return &Role{group: group, machine: machine, backlog: b}
}

// Register sets the replica's member in the Raft group.
func (r *Role) Register(replica Replica) { r.replica.Store(&replica) }

// Raft returns the replica's member in the Raft group, or nil before Register.
func (r *Role) Raft() Replica {
	if replica := r.replica.Load(); replica != nil {
		return *replica
	}
	return nil
}

// Fail fences the replica. The first error stays. The caller tells Raft.
func (r *Role) Fail(err error) { r.fault.CompareAndSwap(nil, &err) }

// Fault returns why the replica is fenced, or nil.
func (r *Role) Fault() error {
	if fault := r.fault.Load(); fault != nil {
		return *fault
	}
	return nil
}

// Close closes the replica, and reports whether it was open.
func (r *Role) Close() (wasOpen bool) { return !r.closed.Swap(true) }

// Closed reports whether Close was called.
func (r *Role) Closed() bool { return r.closed.Load() }

// Status returns the Raft group's view from here.
func (r *Role) Status() multiraft.Status {
	if replica := r.Raft(); replica != nil {
		return replica.Status()
	}
	return multiraft.Status{LeaderNode: noNode}
}

// LeaderEpoch returns the leader's term, -1 if no leader is known here. It is never the term of a
// candidate.
func (r *Role) LeaderEpoch() int32 {
	if term := r.machine.Leading(); term != state.NotLeading {
		return int32(term)
	}
	if status := r.Status(); status.Leader != 0 {
		return int32(status.Term)
	}
	return noEpoch
}

// CheckEpoch compares the leader epoch that a client knows with the one known here (KIP-320).
func (r *Role) CheckEpoch(epoch int32) error {
	known := r.LeaderEpoch()
	switch {
	case epoch < 0 || known < 0 || epoch == known:
		return nil
	case epoch < known:
		return fmt.Errorf("%w: %d, the current one is %d", ErrFencedLeaderEpoch, epoch, known)
	}
	return fmt.Errorf("%w: %d, here it is %d", ErrUnknownLeaderEpoch, epoch, known)
}

// Refusal says why this replica does not serve as leader, nil if it does.
func (r *Role) Refusal() error {
	switch {
	case r.closed.Load():
		return multiraft.ErrStopped
	case r.Fault() != nil:
		return fmt.Errorf("%w: %w", multiraft.ErrFenced, r.Fault())
	case r.machine.Leading() != state.NotLeading:
		return nil
	}

	status := r.Status()
	err := &multiraft.NotLeaderError{Group: r.group, Term: status.Term, LeaderNode: status.LeaderNode}
	if status.IsLeader {
		err.LeaderNode = noNode // The leader is this replica, which is not ready yet.
	}
	return err
}

// Leader returns the replica's member in the Raft group, or an error unless it serves as the leader.
func (r *Role) Leader() (Replica, error) {
	replica := r.Raft()
	if err := r.Refusal(); err != nil {
		return nil, err
	}
	if replica == nil {
		return nil, multiraft.ErrStopped
	}
	return replica, nil
}

// StillLeads returns an error unless this replica has led in term without interruption up to now.
// Without an error, the caller may use the state of this replica's proposals that it has read.
func (r *Role) StillLeads(term uint64) error {
	if r.machine.Leading() == term {
		return nil
	}
	return r.NotLeader()
}

// NotLeader is the error for a leadership that has ended a moment ago.
func (r *Role) NotLeader() error {
	return &multiraft.NotLeaderError{Group: r.group, Term: r.Status().Term, LeaderNode: noNode}
}

// Placed returns where the write-ahead log has the data of an entry in an extent. The result is zero if it has not.
func (r *Role) Placed(index uint64) extent.Location {
	if replica := r.Raft(); replica != nil {
		return replica.Placed(index)
	}
	return extent.Location{}
}

// Submit is Enqueue if this replica serves as the leader, and else ends the proposal with an error.
func (r *Role) Submit(p backlog.Proposal) {
	replica, err := r.Leader()
	if err != nil {
		p.Done(err)
		return
	}
	r.Enqueue(replica, p)
}

// Enqueue gives a marker, a command or a mirror's entry to replica, or ends it with an error if the backlog is full.
func (r *Role) Enqueue(replica Replica, p backlog.Proposal) {
	if err := r.backlog.AdmitCommand(p); err != nil {
		p.Done(err)
		return
	}
	replica.Enqueue(p)
}

// Barrier calls done with nil once a quorum has confirmed that this replica leads, and everything committed before the
// call is applied here. It does not block.
func (r *Role) Barrier(done func(error)) {
	replica, err := r.Leader()
	if err != nil {
		done(err)
		return
	}
	replica.ReadIndex(done)
}
