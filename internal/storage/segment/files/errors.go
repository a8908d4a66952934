package files

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// DamageError says that bytes which were written to a file are wrong or missing. The log stays
// readable where it is intact. The replica must not serve the corrupt part, and has to fetch it
// from another one.
type DamageError struct {
	File   string
	Offset int64 // byte position in the file
	Reason string
	Err    error // may be nil
}

func (e *DamageError) Error() string { return "damaged: " + e.Detail() }

// Detail says where the corruption is, and what it is.
func (e *DamageError) Detail() string {
	if e.Err != nil {
		return fmt.Sprintf("%s at byte %d: %s: %v", e.File, e.Offset, e.Reason, e.Err)
	}
	return fmt.Sprintf("%s at byte %d: %s", e.File, e.Offset, e.Reason)
}

func (e *DamageError) Unwrap() error { return e.Err }

// IOError says that a file system operation failed. errors.Is matches the cause (syscall.EIO,
// syscall.ENOSPC).
type IOError struct {
	Op   string
	File string
	Err  error
}

func (e *IOError) Error() string { return fmt.Sprintf("%s %s: %v", e.Op, e.File, e.Err) }

func (e *IOError) Unwrap() error { return e.Err }

// WrapIO wraps err in an *IOError, unless it is nil or has one already.
func WrapIO(op, file string, err error) error {
	var already *IOError
	if err == nil || errors.As(err, &already) {
		return err
	}
	return &IOError{Op: op, File: file, Err: err}
}

// WrapSync returns the error for a failed sync. Unless a file is missing, it matches syscall.EIO,
// also if the disk was full: a write that fails with ENOSPC may be repeated, but after a sync that
// fails so (because of delayed allocation or a quota) the bytes written before it may be lost.
func WrapSync(file string, err error) error {
	if !errors.Is(err, syscall.EIO) && !errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w (%v)", syscall.EIO, err)
	}
	return &IOError{Op: "sync", File: file, Err: err}
}

// DiskFull reports whether a write has failed because the disk is full. Nothing written before it
// is lost, so that it may be repeated. A failed sync is not among these errors, regardless of its
// cause: see WrapSync.
func DiskFull(err error) bool {
	var e *IOError
	return errors.Is(err, syscall.ENOSPC) && errors.As(err, &e)
}

// DamageOf returns the *DamageError that err wraps, nil if there is none.
func DamageOf(err error) *DamageError {
	var d *DamageError
	if errors.As(err, &d) {
		return d
	}
	return nil
}
