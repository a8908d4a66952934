package txn

import (
	"errors"

	"github.com/chronik-go/chronik/internal/coord"
)

// Errors of requests. Match with errors.Is. Kafka's error codes are in parentheses.
var (
	// ErrNotCoordinator: another node leads the id's partition, or none does (NOT_COORDINATOR).
	ErrNotCoordinator = coord.ErrNotCoordinator
	// ErrLoading: the id's partition is still loading (COORDINATOR_LOAD_IN_PROGRESS).
	ErrLoading = coord.ErrLoading
	// ErrNotAvailable: there is no quorum, or a limit is reached. The client should retry
	// (COORDINATOR_NOT_AVAILABLE).
	ErrNotAvailable = coord.ErrNotAvailable
	// ErrConcurrent: the previous transaction has not ended within holdTime (CONCURRENT_TRANSACTIONS).
	ErrConcurrent = errors.New("the producer's last transaction is still being completed")
	// ErrUnknownProducer: the transactional id has expired, or belongs to another producer id
	// (INVALID_PRODUCER_ID_MAPPING).
	ErrUnknownProducer = errors.New("the transactional id has no such producer id")
	// ErrFenced: another instance uses the transactional id, or the transaction has timed out and
	// the producer has not asked for its new epoch yet (PRODUCER_FENCED).
	ErrFenced = errors.New("the producer was fenced by a newer one with its transactional id, or by the timeout of its transaction")
	// ErrState: the transaction's state does not allow this commit or abort (INVALID_TXN_STATE).
	ErrState = errors.New("the transaction's state does not allow this commit or abort")
	// ErrNotInTransaction: the partition does not belong to the ongoing transaction
	// (TRANSACTION_ABORTABLE, or INVALID_TXN_STATE for clients that do not know that).
	ErrNotInTransaction = errors.New("the partition does not belong to the producer's transaction")
	// ErrTimeout: the timeout of transactions is not between 1 ms and transaction.max.timeout.ms
	// (INVALID_TRANSACTION_TIMEOUT).
	ErrTimeout = errors.New("the transaction's timeout is out of range: transaction.max.timeout.ms is the longest")
	// ErrTooManyPartitions: the transaction has more partitions than one record can hold
	// (UNKNOWN_SERVER_ERROR).
	ErrTooManyPartitions = errors.New("the transaction has too many partitions")
	// ErrNotFound: there is no such transactional id (TRANSACTIONAL_ID_NOT_FOUND).
	ErrNotFound = errors.New("there is no such transactional id")
	// ErrNeedsProducerID: the producer id has exhausted its epochs. The caller repeats the request with a new one.
	ErrNeedsProducerID = errors.New("a new producer id is needed")
)
