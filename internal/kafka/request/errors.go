package request

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// codedError is an error with its Kafka error code, for requests that the broker itself refuses.
type codedError struct {
	kafka   *kerr.Error
	message string // for people; may be empty
}

func (e *codedError) Error() string {
	if e.message == "" {
		return e.kafka.Error()
	}
	return e.message
}

func (e *codedError) Unwrap() error { return e.kafka }

// Coded returns an error with its Kafka error code, and with a message for people that may be empty.
func Coded(k *kerr.Error, message string) error { return &codedError{kafka: k, message: message} }

// codes maps the errors of the packages below to Kafka's. The first match counts. No other place
// maps them.
var codes = []struct {
	err  error
	code *kerr.Error
}{
	// The request may have been carried out. An idempotent producer answers this code by sending the same sequence
	// again. This entry comes first because such an error also wraps its cause, whose own code would promise that
	// nothing was done.
	{multiraft.ErrUnknownOutcome, kerr.RequestTimedOut},
	{partition.ErrCorrupt, kerr.CorruptMessage},
	{partition.ErrRecordTooLarge, kerr.MessageTooLarge},
	{partition.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{partition.ErrInvalidRecord, kerr.InvalidRecord},
	{partition.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{partition.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{partition.ErrTransaction, kerr.InvalidTxnState},
	// Clients retry this code in order until their delivery timeout, and do not look for another
	// leader.
	{partition.ErrTooManyProducers, kerr.NotEnoughReplicas},
	{partition.ErrEarlyBatch, kerr.NotEnoughReplicas},
	{partition.ErrStorage, kerr.KafkaStorageError},
	{partition.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{partition.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{partition.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{partition.ErrOffsetNotAvailable, kerr.OffsetNotAvailable},
	{partition.ErrUnsupportedTimestamp, kerr.UnsupportedVersion},
	{partition.ErrPolicy, kerr.PolicyViolation},
	{partition.ErrMirror, kerr.PolicyViolation},
	{partition.ErrPromoting, kerr.NotEnoughReplicas},
	{partition.ErrDamaged, kerr.KafkaStorageError},
	{partition.ErrUnknownPartition, kerr.UnknownTopicOrPartition},

	{controller.ErrTopicExists, kerr.TopicAlreadyExists},
	{controller.ErrInvalidTopic, kerr.InvalidTopicException},
	{controller.ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{controller.ErrUnknownTopicID, kerr.UnknownTopicID},
	{controller.ErrInvalidPartitions, kerr.InvalidPartitions},
	{controller.ErrInvalidReplicationFactor, kerr.InvalidReplicationFactor},
	{controller.ErrInvalidAssignment, kerr.InvalidReplicaAssignment},
	{controller.ErrInvalidConfig, kerr.InvalidConfig},
	{controller.ErrInvalidRequest, kerr.InvalidRequest},
	{controller.ErrPolicy, kerr.PolicyViolation},
	{controller.ErrUnknownNode, kerr.InvalidRequest},
	{controller.ErrNoReassignment, kerr.NoReassignmentInProgress},
	{controller.ErrNodeInUse, kerr.PolicyViolation},
	{controller.ErrNoQuorum, kerr.NotEnoughReplicas},
	{controller.ErrUnknownUser, kerr.ResourceNotFound},
	{controller.ErrOlderNode, kerr.UnsupportedVersion},
	{controller.ErrNodeIdentity, kerr.DuplicateBrokerRegistration},
	// Never NOT_CONTROLLER: every node forwards admin requests, so the client would gain nothing
	// from trying another one.
	{controller.ErrNoLeader, kerr.RequestTimedOut},
	{controller.ErrClosed, kerr.RequestTimedOut},

	{group.ErrNotCoordinator, kerr.NotCoordinator},
	{group.ErrLoading, kerr.CoordinatorLoadInProgress},
	{group.ErrNotAvailable, kerr.CoordinatorNotAvailable},
	{group.ErrInvalidGroupID, kerr.InvalidGroupID},
	{group.ErrUnknownMember, kerr.UnknownMemberID},
	{group.ErrIllegalGeneration, kerr.IllegalGeneration},
	{group.ErrInconsistentProtocol, kerr.InconsistentGroupProtocol},
	{group.ErrInvalidSessionTimeout, kerr.InvalidSessionTimeout},
	{group.ErrRebalanceInProgress, kerr.RebalanceInProgress},
	{group.ErrMemberIDRequired, kerr.MemberIDRequired},
	{group.ErrFencedInstance, kerr.FencedInstanceID},
	{group.ErrGroupFull, kerr.GroupMaxSizeReached},
	{group.ErrMetadataTooLarge, kerr.OffsetMetadataTooLarge},
	{group.ErrCommitTooLarge, kerr.InvalidCommitOffsetSize},
	{group.ErrGroupTooLarge, kerr.UnknownServerError},
	{group.ErrGroupNotFound, kerr.GroupIDNotFound},
	{group.ErrNonEmptyGroup, kerr.NonEmptyGroup},
	{group.ErrUnstable, kerr.UnstableOffsetCommit},
	{group.ErrOffsetMoved, kerr.OffsetOutOfRange},
	{group.ErrSubscribed, kerr.GroupSubscribedToTopic},
	{txn.ErrConcurrent, kerr.ConcurrentTransactions},
	{txn.ErrUnknownProducer, kerr.InvalidProducerIDMapping},
	{txn.ErrFenced, kerr.ProducerFenced},
	{txn.ErrState, kerr.InvalidTxnState},
	{txn.ErrNotInTransaction, kerr.TransactionAbortable},
	{txn.ErrTimeout, kerr.InvalidTransactionTimeout},
	{txn.ErrTooManyPartitions, kerr.UnknownServerError},
	{txn.ErrNotFound, kerr.TransactionalIDNotFound},
	{share.ErrNoState, kerr.UnknownTopicOrPartition},
	{share.ErrNotLocked, kerr.InvalidRecordState},
	{share.ErrNotDue, kerr.ThrottlingQuotaExceeded},
	{share.ErrMalformed, kerr.InvalidRequest},
	{share.ErrFull, kerr.PolicyViolation},
	{share.ErrSuperseded, kerr.CoordinatorNotAvailable},

	{streams.ErrInvalidTopology, kerr.StreamsInvalidTopology},
	{streams.ErrOffsetsWanted, kerr.CoordinatorLoadInProgress},
	{consumer.ErrInvalidRequest, kerr.InvalidRequest},
	{consumer.ErrFencedMemberEpoch, kerr.FencedMemberEpoch},
	{consumer.ErrStaleMemberEpoch, kerr.StaleMemberEpoch},
	{consumer.ErrUnreleasedInstance, kerr.UnreleasedInstanceID},
	{consumer.ErrUnsupportedAssignor, kerr.UnsupportedAssignor},
	{consumer.ErrInvalidRegularExpression, kerr.InvalidRegularExpression},
	{consumer.ErrUnsupportedVersion, kerr.UnsupportedVersion},

	{multiraft.ErrNotLeader, kerr.NotLeaderForPartition},
	// The batch is certainly not in the log. Clients retry NOT_ENOUGH_REPLICAS without asking for metadata each time.
	{multiraft.ErrOverloaded, kerr.NotEnoughReplicas},
	{multiraft.ErrStopped, kerr.NotLeaderForPartition},
	{multiraft.ErrFenced, kerr.KafkaStorageError},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
	{context.Canceled, kerr.RequestTimedOut},
}

// ErrorOf returns the Kafka error for err: the *kerr.Error that it wraps, or else the one in codes,
// or else UNKNOWN_SERVER_ERROR. It returns nil for nil.
func ErrorOf(err error) *kerr.Error {
	if err == nil {
		return nil
	}
	var k *kerr.Error
	if errors.As(err, &k) {
		return k
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return kerr.UnknownServerError
}

// CodeOf returns the code of ErrorOf, 0 for nil.
func CodeOf(err error) int16 {
	if k := ErrorOf(err); k != nil {
		return k.Code
	}
	return 0
}

// maxMessage bounds the message of an error, which may contain text that a client has sent.
const maxMessage = 4 << 10

// MessageOf returns the message for people that goes with CodeOf, nil for nil.
func MessageOf(err error) *string {
	if err == nil {
		return nil
	}
	return Message(err.Error())
}

// Message returns a text for the error message of a response. It cuts a long one, because a response can't be encoded
// if one of its strings exceeds Kafka's limit.
func Message(s string) *string {
	if len(s) > maxMessage {
		s = strings.ToValidUTF8(s[:maxMessage], "") + "..."
	}
	return &s
}

// MappedErrors lists the errors of the packages below, each with the Kafka error that ErrorOf returns.
func MappedErrors() iter.Seq2[error, *kerr.Error] {
	return func(yield func(error, *kerr.Error) bool) {
		for _, c := range codes {
			if !yield(c.err, c.code) {
				return
			}
		}
	}
}

// ErrShortResult is the error of an item for which the Controller has returned no result.
var ErrShortResult = errors.New("the controller did not answer for every item of the request")

// ResultAt returns the result of topic i, or its error.
func ResultAt(results []controller.TopicResult, i int) (controller.TopicResult, error) {
	if i >= len(results) {
		return controller.TopicResult{}, ErrShortResult
	}
	return results[i], results[i].Err
}
