package state

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/producers"
)

// Errors with which Prepare refuses proposals. Package partition exports them, and says what they mean to clients.
var (
	ErrEarlyBatch       = errors.New("an earlier batch may be missing")
	ErrTooManyProducers = errors.New("no memory is left for another idempotent producer on the partition's leader: " +
		"idle producers expire after producer.id.expiration.ms")

	ErrMirror    = errors.New("the topic is a read-only mirror: write to its source, or run chronik link promote")
	ErrPromoting = errors.New("the topic is a mirror that is being promoted")

	ErrOvertaken        = errors.New("partition: the state was changed concurrently")
	ErrOffsetOutOfRange = errors.New("offset out of range")
)

var (
	// ErrProposal says that a proposal is of none of this package's types.
	ErrProposal = errors.New("partition: proposal of an unknown type")
	// ErrCommand says that a command can't be read.
	ErrCommand = errors.New("partition: malformed command")

	errState = producers.ErrMalformed
)

// OffsetOutOfRangeError names the offsets that exist: [Start, End). A fetch at End is allowed, and
// waits for records.
type OffsetOutOfRangeError struct{ Offset, Start, End int64 }

// Error implements error.
func (e *OffsetOutOfRangeError) Error() string {
	return fmt.Sprintf("offset %d is outside of the log, which goes from %d to %d", e.Offset, e.Start, e.End)
}

// Is makes errors.Is(err, ErrOffsetOutOfRange) true.
func (e *OffsetOutOfRangeError) Is(target error) bool { return target == ErrOffsetOutOfRange }
