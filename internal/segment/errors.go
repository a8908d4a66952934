package segment

import (
	"fmt"
	"io/fs"
)

var errNotExist = fs.ErrNotExist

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
