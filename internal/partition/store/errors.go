package store

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

var (
	// ErrStorage matches the refusals of a disk that is nearly full or has failed.
	ErrStorage = errors.New("storage error")
	// ErrDamaged matches corruption of a partition's files on this node, in part
	// (integrity.DamageError) or as a whole (UnusableError).
	ErrDamaged = errors.New("partition data damaged")
)

// UnusableError says how a partition's files contradict the write-ahead log's checkpoint, so that
// the replica can't go on. It matches ErrDamaged and multiraft.ErrFenced.
type UnusableError struct {
	Dir    string
	Offset int64
	Reason string
}

// Error implements error.
func (e *UnusableError) Error() string {
	return fmt.Sprintf("%s is damaged at offset %d: %s; this replica takes no part until it is replaced under a new replica id", e.Dir, e.Offset, e.Reason)
}

// Is matches ErrDamaged and multiraft.ErrFenced.
func (e *UnusableError) Is(target error) bool {
	return target == ErrDamaged || target == multiraft.ErrFenced
}
