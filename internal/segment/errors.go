package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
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

// DamageError says that bytes which were written to a file are wrong or missing. The log stays
// readable where it is sound. The replica must not serve the damaged part, and has to fetch it from
// another one.
type DamageError struct {
	File   string
	Offset int64 // bytes from the file's first
	Reason string
	Err    error // may be nil
}

func (e *DamageError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("damaged: %s at byte %d: %s: %v", e.File, e.Offset, e.Reason, e.Err)
	}
	return fmt.Sprintf("damaged: %s at byte %d: %s", e.File, e.Offset, e.Reason)
}

func (e *DamageError) Unwrap() error { return e.Err }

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

// IOError says that a file system operation failed. errors.Is matches the cause (syscall.EIO,
// syscall.ENOSPC).
type IOError struct {
	Op   string
	File string
	Err  error
}

func (e *IOError) Error() string { return fmt.Sprintf("%s %s: %v", e.Op, e.File, e.Err) }

func (e *IOError) Unwrap() error { return e.Err }

// ioErr wraps err in an *IOError, unless it is nil or has one already.
func ioErr(op, file string, err error) error {
	var already *IOError
	if err == nil || errors.As(err, &already) {
		return err
	}
	return &IOError{Op: op, File: file, Err: err}
}

// syncErr returns the error for a failed sync. Unless a file is missing, it matches syscall.EIO,
// also if the disk was full: a write that fails with ENOSPC may be repeated, but after a sync that
// fails so (because of delayed allocation or a quota) the bytes written before it may be lost.
func syncErr(file string, err error) error {
	if !errors.Is(err, syscall.EIO) && !errors.Is(err, errNotExist) {
		err = fmt.Errorf("%w (%v)", syscall.EIO, err)
	}
	return &IOError{Op: "sync", File: file, Err: err}
}

// DiskFull reports whether a write has failed because the disk is full. Nothing written before it
// is lost, so that it may be repeated. A failed sync is not among these errors, regardless of its
// cause: see syncErr.
func DiskFull(err error) bool {
	var e *IOError
	return errors.Is(err, syscall.ENOSPC) && errors.As(err, &e)
}

// damageOf returns the *DamageError that err wraps, nil if there is none.
func damageOf(err error) *DamageError {
	var d *DamageError
	if errors.As(err, &d) {
		return d
	}
	return nil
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
