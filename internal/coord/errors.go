package coord

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Errors of requests to any coordinator. Match with errors.Is. Kafka's error codes are in
// parentheses.
var (
	// ErrNotCoordinator: another node leads the id's partition, or none does (NOT_COORDINATOR).
	ErrNotCoordinator = errors.New("this node is not the coordinator")
	// ErrLoading: the partition's log is still being replayed (COORDINATOR_LOAD_IN_PROGRESS).
	ErrLoading = errors.New("the coordinator is still loading its state")
	// ErrNotAvailable: the coordinator can't serve the request at the moment, for example without a
	// quorum; the client should retry (COORDINATOR_NOT_AVAILABLE).
	ErrNotAvailable = errors.New("the coordinator is temporarily unavailable")
)

// ClientError returns the error that a client gets when an append or a Barrier has failed with err.
// It returns tooLarge, with the cause in its text, if the records do not fit into one batch.
func ClientError(err, tooLarge error) error {
	switch {
	case errors.Is(err, multiraft.ErrNotLeader), errors.Is(err, multiraft.ErrStopped), errors.Is(err, multiraft.ErrFenced):
		return ErrNotCoordinator
	case errors.Is(err, partition.ErrStorage):
		// A storage error does not move the coordinator. A client that was told to look up the coordinator again would
		// find this same node.
		return fmt.Errorf("%w: %v", ErrNotAvailable, err)
	case errors.Is(err, partition.ErrRecordTooLarge):
		// The cause is not wrapped, because the broker would answer with its wire code, which is
		// meant for producers.
		return fmt.Errorf("%w: %v", tooLarge, err)
	}
	return ErrNotAvailable
}
