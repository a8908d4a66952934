package controller

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// The reasons for rejecting a request. Every error about a request matches one of these, or one of
// multiraft's (ErrUnknownOutcome, ErrOverloaded, ErrStopped). Package broker maps them to the error
// codes named here.
var (
	// ErrTopicExists: TOPIC_ALREADY_EXISTS (36).
	ErrTopicExists = errors.New("topic exists")
	// ErrInvalidTopic: a name that Kafka does not allow, or that collides with another one:
	// INVALID_TOPIC_EXCEPTION (17).
	ErrInvalidTopic = errors.New("invalid topic name")
	// ErrUnknownTopic: UNKNOWN_TOPIC_OR_PARTITION (3).
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrUnknownTopicID: UNKNOWN_TOPIC_ID (100).
	ErrUnknownTopicID = errors.New("unknown topic id")
	// ErrInvalidPartitions: INVALID_PARTITIONS (37).
	ErrInvalidPartitions = errors.New("invalid number of partitions")
	// ErrInvalidReplicationFactor: INVALID_REPLICATION_FACTOR (38).
	ErrInvalidReplicationFactor = errors.New("invalid replication factor")
	// ErrInvalidAssignment: INVALID_REPLICA_ASSIGNMENT (39).
	ErrInvalidAssignment = errors.New("invalid replica assignment")
	// ErrInvalidConfig: INVALID_CONFIG (40).
	ErrInvalidConfig = errors.New("invalid configuration")
	// ErrInvalidRequest: INVALID_REQUEST (42).
	ErrInvalidRequest = errors.New("invalid request")
	// ErrPolicy: beyond a limit of this cluster: POLICY_VIOLATION (44).
	ErrPolicy = errors.New("beyond a limit of this cluster")
	// ErrUnknownNode: a broker that is not registered.
	ErrUnknownNode = errors.New("unknown node")
	// ErrNodeIdentity: the node id belongs to another data directory (rules 5 and 6 of
	// docs/internals/raft.md).
	ErrNodeIdentity = errors.New("node id belongs to another data directory")
	// ErrNoReassignment: NO_REASSIGNMENT_IN_PROGRESS (85).
	ErrNoReassignment = errors.New("no reassignment in progress")
	// ErrNoQuorum: too few replicas are healthy and reachable to replace another one.
	ErrNoQuorum = errors.New("no healthy majority of replicas")
	// ErrNodeInUse: the node is running, or holds partitions that must move first.
	ErrNodeInUse = errors.New("node in use")
	// ErrUnknownUser: a credential that does not exist: RESOURCE_NOT_FOUND (91).
	ErrUnknownUser = errors.New("unknown user")
	// ErrOlderNode: a node that may not understand the change: UNSUPPORTED_VERSION (35).
	ErrOlderNode = errors.New("a node may run an older release")
	// ErrNoLeader: no leader of the metadata group answered in time, and nothing was done. Clients
	// see a timeout.
	ErrNoLeader = errors.New("no leader of the metadata group answered in time, and nothing was done")
	// ErrClosed: this node is stopping, and nothing was done.
	ErrClosed = errors.New("controller closed")
	// ErrCorrupt: corrupt or unreadable bytes. See CorruptError.
	ErrCorrupt = errors.New("corrupt metadata")

	// errStale: a batch was decided for another state than the one that it is applied to.
	errStale = errors.New("decided from another state")
)

// kinds numbers the errors in messages between nodes. A number is never used for another error.
var kinds = []error{
	1: ErrTopicExists, 2: ErrInvalidTopic, 3: ErrUnknownTopic, 4: ErrUnknownTopicID, 5: ErrInvalidPartitions,
	6: ErrInvalidReplicationFactor, 7: ErrInvalidAssignment, 8: ErrInvalidConfig, 9: ErrInvalidRequest, 10: ErrPolicy,
	11: ErrUnknownNode, 12: ErrNodeIdentity, 13: ErrNoReassignment, 14: ErrNoQuorum, 15: ErrNodeInUse,
	16: ErrUnknownUser, 17: ErrOlderNode,
}

// Error rejects a request or an item. It has one of the kinds above, which errors.Is matches, and a message for people.
type Error struct {
	Kind error
	Msg  string
}

// Error implements error.
func (e *Error) Error() string { return e.Msg }

// Unwrap returns the kind.
func (e *Error) Unwrap() error { return e.Kind }

func reject(kind error, format string, args ...any) *Error {
	return &Error{Kind: kind, Msg: fmt.Sprintf(format, args...)}
}

// notEncodable rejects a request that protobuf can't encode. Kafka's protocol allows any bytes in a
// text, and protobuf only UTF-8.
func notEncodable(err error) *Error {
	return reject(ErrInvalidRequest, "names and values must be UTF-8: %v", err)
}

// proto encodes e for an answer. It returns nil if e is nil.
func (e *Error) proto() *controllerpb.Error {
	if e == nil {
		return nil
	}

	for i, k := range kinds {
		if k != nil && k == e.Kind {
			return &controllerpb.Error{Kind: int32(i), Message: e.Msg}
		}
	}
	return &controllerpb.Error{Message: e.Msg}
}

// fromProto returns the error for a rejection of another node. A kind that this node does not know,
// because the leader runs a newer version, becomes ErrInvalidRequest.
func fromProto(e *controllerpb.Error) error {
	if e == nil {
		return nil
	}
	if k := int(e.Kind); k > 0 && k < len(kinds) && kinds[k] != nil {
		return &Error{Kind: kinds[k], Msg: e.Message}
	}
	return &Error{Kind: ErrInvalidRequest, Msg: e.Message}
}

// CorruptError says which part of the metadata log, of a snapshot or of a call can't be read.
type CorruptError struct {
	What   string // "command", "image", "call"
	Index  uint64 // the raft index, or 0
	Reason string
	Err    error
}

// Error implements error.
func (e *CorruptError) Error() string {
	s := "metadata " + e.What
	if e.Index != 0 {
		s += fmt.Sprintf(" at index %d", e.Index)
	}
	s += ": " + e.Reason
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// unknownOutcome wraps the reason why it is unknown whether a request was carried out.
func unknownOutcome(cause error) error {
	if errors.Is(cause, multiraft.ErrUnknownOutcome) {
		return cause
	}
	return fmt.Errorf("%w: %w", multiraft.ErrUnknownOutcome, cause)
}
