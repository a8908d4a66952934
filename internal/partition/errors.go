package partition

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Errors of Produce, Fetch and the offset lookups, beside those of multiraft. Match them with
// errors.Is. The broker translates them to the wire codes named here.
var (
	// ErrCorrupt: the batch's CRC or framing is wrong (CORRUPT_MESSAGE).
	ErrCorrupt = record.ErrCorrupt
	// ErrInvalidRecord: not exactly one batch of version 2, or one that clients may not send
	// (INVALID_RECORD).
	ErrInvalidRecord = errors.New("invalid record batch")
	// ErrRecordTooLarge: the batch exceeds max.message.bytes (MESSAGE_TOO_LARGE, on which Java's
	// producer splits the batch).
	ErrRecordTooLarge = errors.New("record batch too large")
	// ErrInvalidTimestamp: a record's timestamp is outside the range that the topic allows
	// (INVALID_TIMESTAMP, with record errors).
	ErrInvalidTimestamp = errors.New("invalid timestamp")
	// ErrOutOfOrderSequence: the sequence leaves a gap, or is older than the last five batches
	// (OUT_OF_ORDER_SEQUENCE_NUMBER).
	ErrOutOfOrderSequence = producers.ErrOutOfOrderSequence
	// ErrEarlyBatch: the producer is unknown here, and an earlier batch from it may still be
	// missing. This batch is not in the log (NOT_ENOUGH_REPLICAS; the client tries again).
	ErrEarlyBatch = state.ErrEarlyBatch
	// ErrInvalidProducerEpoch: a newer instance of the producer has written
	// (INVALID_PRODUCER_EPOCH).
	ErrInvalidProducerEpoch = producers.ErrFencedEpoch
	// ErrTransaction: the batch or marker does not fit the producer's transactions
	// (INVALID_TXN_STATE).
	ErrTransaction = producers.ErrTransaction
	// ErrTooManyProducers: the state of other idempotent producers takes all the memory that the
	// node allows for it. The batch is not in the log (NOT_ENOUGH_REPLICAS; the client tries
	// again).
	ErrTooManyProducers = state.ErrTooManyProducers
	// ErrStorage: the disk is nearly full, or has failed; the batch is not in the log
	// (KAFKA_STORAGE_ERROR).
	ErrStorage = store.ErrStorage
	// ErrFencedLeaderEpoch: the client knows an older leader epoch than this replica
	// (FENCED_LEADER_EPOCH).
	ErrFencedLeaderEpoch = role.ErrFencedLeaderEpoch
	// ErrUnknownLeaderEpoch: the client knows a newer leader epoch than this replica
	// (UNKNOWN_LEADER_EPOCH).
	ErrUnknownLeaderEpoch = role.ErrUnknownLeaderEpoch
	// ErrOffsetOutOfRange matches every *OffsetOutOfRangeError.
	ErrOffsetOutOfRange = state.ErrOffsetOutOfRange
	// ErrOffsetNotAvailable: this follower has not applied that offset yet (OFFSET_NOT_AVAILABLE;
	// the client tries again).
	ErrOffsetNotAvailable = reader.ErrOffsetNotAvailable
	// ErrUnsupportedTimestamp: a negative timestamp without a meaning (UNSUPPORTED_VERSION).
	ErrUnsupportedTimestamp = errors.New("unsupported special timestamp")
	// ErrPolicy: DeleteRecords on a topic whose cleanup.policy is compact alone (POLICY_VIOLATION).
	ErrPolicy = errors.New("records of a topic whose cleanup.policy is compact can't be deleted; set it to compact,delete first")
	// ErrDamaged: some records, or all of the partition's files, are corrupt on this node
	// (KAFKA_STORAGE_ERROR).
	ErrDamaged = store.ErrDamaged
	// ErrUnknownPartition: this node has no replica of the partition, or has it no longer.
	ErrUnknownPartition = errors.New("unknown partition")
)

// OffsetOutOfRangeError names the offsets that exist.
type OffsetOutOfRangeError = state.OffsetOutOfRangeError

// RecordErrors is ErrInvalidTimestamp or ErrInvalidRecord, with the records that caused it
// (KIP-467).
type RecordErrors struct {
	Err     error
	Records []RecordError
}

// RecordError describes the fault of one record of a batch.
type RecordError struct {
	Index   int32 // position within the batch, from 0
	Message string
}

// Error implements error.
func (e *RecordErrors) Error() string {
	if len(e.Records) == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("%v: record %d: %s", e.Err, e.Records[0].Index, e.Records[0].Message)
}

// Unwrap returns ErrInvalidTimestamp or ErrInvalidRecord.
func (e *RecordErrors) Unwrap() error { return e.Err }
