package consumer

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/coord"
)

// Errors of requests. Match with errors.Is. Kafka's error codes are in parentheses.
var (
	// ErrInvalidRequest: fields of the request are missing or contradict each other
	// (INVALID_REQUEST).
	ErrInvalidRequest = errors.New("the heartbeat is invalid")
	// ErrUnknownMember: the group has no such member (UNKNOWN_MEMBER_ID).
	ErrUnknownMember = errors.New("the group has no such member")
	// ErrFencedMemberEpoch: the member's epoch is wrong. The member must give up its partitions and
	// join again (FENCED_MEMBER_EPOCH).
	ErrFencedMemberEpoch = errors.New("the member epoch is fenced; the member must give up its partitions and rejoin")
	// ErrStaleMemberEpoch: a commit or fetch has another epoch than the member
	// (STALE_MEMBER_EPOCH).
	ErrStaleMemberEpoch = errors.New("the member epoch is stale")
	// ErrIllegalGeneration is ErrStaleMemberEpoch for a member that uses the classic protocol
	// (ILLEGAL_GENERATION).
	ErrIllegalGeneration = errors.New("the generation does not match the group's current generation")
	// ErrUnreleasedInstance: another member has the group.instance.id and has not left
	// (UNRELEASED_INSTANCE_ID).
	ErrUnreleasedInstance = errors.New("another member with this group.instance.id has not left the group")
	// ErrFencedInstance: another member has the group.instance.id now (FENCED_INSTANCE_ID).
	ErrFencedInstance = errors.New("another member has this group.instance.id")
	// ErrUnsupportedAssignor: the assignor is not in group.consumer.assignors
	// (UNSUPPORTED_ASSIGNOR).
	ErrUnsupportedAssignor = errors.New("the assignor is not supported")
	// ErrInvalidRegularExpression: the regular expression does not compile, or is too large
	// (INVALID_REGULAR_EXPRESSION).
	ErrInvalidRegularExpression = errors.New("the regular expression is invalid")
	// ErrGroupFull: the group has group.consumer.max.size members, or their subscriptions have
	// reached a limit (GROUP_MAX_SIZE_REACHED).
	ErrGroupFull = errors.New("the group is full")
	// ErrInconsistentProtocol: a classic member has no protocol in common with the others, or its
	// subscription can't be read (INCONSISTENT_GROUP_PROTOCOL).
	ErrInconsistentProtocol = errors.New("the member shares no protocol with the group")
	// ErrRebalanceInProgress: a classic member must join again (REBALANCE_IN_PROGRESS).
	ErrRebalanceInProgress = errors.New("the group is rebalancing; the member must join again")
	// ErrUnsupportedVersion: the member must use a later version of the API (UNSUPPORTED_VERSION).
	ErrUnsupportedVersion = errors.New("a member of a consumer group must use a later version of this request")
)

// ErrNoMemory says that the node's memory for all groups is full. Unlike after ErrGroupFull, clients retry
// (COORDINATOR_NOT_AVAILABLE).
var ErrNoMemory = fmt.Errorf("%w: the node's memory for groups is full; chronik cluster status names the largest holder", coord.ErrNotAvailable)
