package group

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Errors of requests, in addition to those of package consumer, which only consumer groups return.
// Match with errors.Is. Kafka's error codes are in parentheses.
var (
	// ErrNotCoordinator: another node leads the group's partition, or none does (NOT_COORDINATOR).
	ErrNotCoordinator = coord.ErrNotCoordinator
	// ErrLoading: the group's partition is still loading (COORDINATOR_LOAD_IN_PROGRESS).
	ErrLoading = coord.ErrLoading
	// ErrNotAvailable: there is no quorum or no memory, or the group is being deleted. The client
	// should retry (COORDINATOR_NOT_AVAILABLE).
	ErrNotAvailable = coord.ErrNotAvailable
	// ErrInvalidGroupID: the group id is empty (INVALID_GROUP_ID).
	ErrInvalidGroupID = errors.New("the group id is empty")
	// ErrUnknownMember: the group has no such member (UNKNOWN_MEMBER_ID).
	ErrUnknownMember = consumer.ErrUnknownMember
	// ErrIllegalGeneration: the request is not from the group's current generation
	// (ILLEGAL_GENERATION).
	ErrIllegalGeneration = consumer.ErrIllegalGeneration
	// ErrInconsistentProtocol: the member supports no protocol that the group can use
	// (INCONSISTENT_GROUP_PROTOCOL).
	ErrInconsistentProtocol = consumer.ErrInconsistentProtocol
	// ErrInvalidSessionTimeout: the timeout is not between group.min.session.timeout.ms and
	// group.max.session.timeout.ms (INVALID_SESSION_TIMEOUT).
	ErrInvalidSessionTimeout = errors.New("the session timeout is out of range")
	// ErrRebalanceInProgress: the member must join again (REBALANCE_IN_PROGRESS).
	ErrRebalanceInProgress = consumer.ErrRebalanceInProgress
	// ErrMemberIDRequired: the member must join again with the id in the answer
	// (MEMBER_ID_REQUIRED, KIP-394).
	ErrMemberIDRequired = errors.New("the member must join with the id it was given")
	// ErrFencedInstance: another member has the group.instance.id now (FENCED_INSTANCE_ID,
	// KIP-345).
	ErrFencedInstance = consumer.ErrFencedInstance
	// ErrGroupFull: the group has group.max.size members, or their subscriptions have reached a
	// limit (GROUP_MAX_SIZE_REACHED).
	ErrGroupFull = consumer.ErrGroupFull
	// ErrMetadataTooLarge: an offset's metadata exceed offset.metadata.max.bytes
	// (OFFSET_METADATA_TOO_LARGE).
	ErrMetadataTooLarge = errors.New("the offset's metadata is too large")
	// ErrCommitTooLarge: the commit's offsets do not fit into one batch
	// (INVALID_COMMIT_OFFSET_SIZE).
	ErrCommitTooLarge = errors.New("the offsets committed at once are too many for one batch of __consumer_offsets")
	// ErrGroupTooLarge: the group's metadata does not fit into one batch (UNKNOWN_SERVER_ERROR, as
	// in Kafka).
	ErrGroupTooLarge = errors.New("the group's subscriptions and assignments are too large for one record of __consumer_offsets")
	// ErrGroupNotFound: there is no such group (GROUP_ID_NOT_FOUND).
	ErrGroupNotFound = errors.New("there is no such group")
	// ErrNonEmptyGroup: the group has members (NON_EMPTY_GROUP).
	ErrNonEmptyGroup = errors.New("the group is not empty")
	// ErrUnstable: a transaction has committed an offset of the partition, and has not ended yet
	// (UNSTABLE_OFFSET_COMMIT, KIP-447).
	ErrUnstable = errors.New("a transaction that commits the partition's offset has not ended yet")
	// ErrSubscribed: a member of the group subscribes to the topic (GROUP_SUBSCRIBED_TO_TOPIC).
	ErrSubscribed = errors.New("the group subscribes to the topic")
)

// NotFound returns the ErrGroupNotFound for a group that does not exist. Applications and scripts match its message,
// which is Kafka's.
func NotFound(id string) error { return consumer.Errorf(ErrGroupNotFound, "Group %s not found.", id) }

// errWrongType matches the errors of wrongType.
var errWrongType = fmt.Errorf("%w of this type", ErrGroupNotFound)

// wrongType returns the ErrGroupNotFound for a group that is not of the wanted type, with Kafka's message.
func wrongType(id, wanted string) error {
	return consumer.Errorf(errWrongType, "Group %s is not a %s group.", id, wanted)
}
