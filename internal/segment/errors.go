package segment

import (
	"errors"
	"fmt"
	"io/fs"
)

var errNotExist = fs.ErrNotExist

// ErrClosed is returned by every call on a log after Close or Discard.
var ErrClosed = errors.New("segment: log is closed")

// OffsetError says that an offset lies outside a log.
type OffsetError struct {
	Offset     int64
	Start, End int64 // the log's range: [Start, End)
}

func (e *OffsetError) Error() string {
	return fmt.Sprintf("offset %d is outside the log's [%d, %d)", e.Offset, e.Start, e.End)
}

// SequenceError refuses an append that does not continue the log. Nothing was written.
type SequenceError struct {
	Got, Want int64 // base offset of the batch, and the one that was expected
}

func (e *SequenceError) Error() string {
	return fmt.Sprintf("batch begins at offset %d, the log continues at %d", e.Got, e.Want)
}

// EpochError says that a batch has a lower leader epoch than an earlier one, so that one of the two
// is damaged. No CRC covers leader epochs.
type EpochError struct {
	File   string
	Offset int64 // position in bytes of the batch with the lower epoch
	Reason string
	// From is the offset of the first batch with a higher epoch.
	From int64
}

func (e *EpochError) Error() string {
	return fmt.Sprintf("damaged: %s at byte %d: %s", e.File, e.Offset, e.Reason)
}

// Lost is a range of offsets [From, To) whose batches are damaged or missing.
type Lost struct {
	From, To int64
	File     string // the segment's .log file
	Offset   int64  // position in bytes where the damage begins
	Reason   string
}

// Error returns the damage as an error.
func (x Lost) Error() *DamageError {
	return &DamageError{File: x.File, Offset: x.Offset, Reason: fmt.Sprintf("offsets %d to %d: %s", x.From, x.To-1, x.Reason)}
}
