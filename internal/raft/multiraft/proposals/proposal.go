// Package proposals holds a replica's requests for log entries, from their acceptance until their outcome is known. It
// answers each request exactly once. The rules' numbers are those of docs/internals/raft.md.
//
// A request is first in the Queue, until raft has given its entry an index. From then on it is among the Waiters, until
// an entry at that index is applied. Neither type calls raft: the replica proposes, and tells them what happened.
package proposals

import (
	"errors"
	"fmt"
)

// Proposal is a caller's request to add data to the log of a Raft group.
type Proposal interface {
	// Size returns the bytes that it adds to an entry.
	Size() int
	// Done is called exactly once, and must not block. nil means that the entry was applied here.
	// ErrUnknownOutcome means that the proposal may be in the log. With any other error of package
	// multiraft it is certainly not there. All other errors are those with which the state machine
	// refuses a proposal.
	Done(err error)
}

var (
	// ErrNotLeader means that this replica does not lead, and that the proposal is not in the log.
	ErrNotLeader = errors.New("not the leader")
	// ErrUnknownOutcome means that it is not known whether the proposal is in the log.
	ErrUnknownOutcome = errors.New("outcome unknown")
)

// NotLeaderError is an ErrNotLeader that names the leader as far as it is known.
type NotLeaderError struct {
	Group      uint64
	Term       uint64
	LeaderNode int32 // -1 when unknown
}

// Error implements error.
func (e *NotLeaderError) Error() string {
	if e.LeaderNode < 0 {
		return fmt.Sprintf("not the leader of group %d (term %d, leader unknown)", e.Group, e.Term)
	}
	return fmt.Sprintf("not the leader of group %d (term %d): node %d is", e.Group, e.Term, e.LeaderNode)
}

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }
