// Package producers holds a partition's producer state for idempotence and transactions (KIP-98):
// each producer's epoch, last batches and transactions. It does no I/O, reads no clock, and takes
// no lock.
//
// A Table holds the applied state. Every replica feeds it the same batches and markers (Observe,
// ObserveMarker) and the same expiries (Expire). Producers that have been quiet for a while move
// from its map into a compact archive, which makes no difference to Get.
//
// A Producer is a value. The leader copies it from the table, checks each new batch against the
// copy (CheckTransaction, CheckSequence), and notes the accepted batch there (Write). So it can
// decide about further batches before the first one is committed.
//
// An active producer is one that is in the map. A marker is the control batch that commits or aborts a transaction. A
// transaction number is assigned by the transaction coordinator and grows with each transaction of a producer, so that
// late batches and markers can be recognized.
package producers

import "errors"

// Package partition exports the first three errors, and says what they mean to clients.
var (
	// ErrOutOfOrderSequence says that a batch leaves a gap, or is older than the remembered ones.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrFencedEpoch says that a newer instance of the producer has written.
	ErrFencedEpoch = errors.New("producer epoch is fenced")
	// ErrTransaction says that a batch or a marker does not fit the producer's transactions.
	ErrTransaction = errors.New("invalid transaction state")
	// ErrMalformed says that a partition's encoded state can't be read.
	ErrMalformed = errors.New("partition: malformed state")
)
