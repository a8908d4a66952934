package segment

import (
	"errors"
	"fmt"
)

// ErrReplaced says that a segment which was being rebuilt or compacted no longer exists: it was
// deleted below the log start, it was replaced, or the log was emptied. It also says that another
// program has removed or truncated the new file.
var ErrReplaced = errors.New("segment: the segment was removed meanwhile")

// ErrClosed says that a log was closed.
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
