package integrity

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Damage describes a corrupt segment, and its offsets [From, To). Its intact blocks stay readable.
type Damage struct {
	From, To int64
	// Diverged says that the records are intact, but not the ones that the other replicas hold.
	// Then the offsets are those of the whole log, of which nothing is served.
	Diverged bool
	File     string
	Byte     int64 // where the first corruption was found
	Reason   string
}

// damageOf describes the cause of corruption of the offsets [from, to).
func damageOf(from, to int64, cause *segment.DamageError) Damage {
	d := Damage{From: from, To: to, File: cause.File, Byte: cause.Offset, Reason: cause.Reason}
	if cause.Err != nil {
		d.Reason += ": " + cause.Err.Error()
	}
	return d
}

// DamageError says that records can't be read because they are corrupt here. It matches
// store.ErrStorage and store.ErrDamaged.
type DamageError struct {
	Topic     string
	Partition int32
	Cause     *segment.DamageError // nil if the replica has diverged
}

// Error implements error.
func (e *DamageError) Error() string {
	if e.Cause == nil {
		return fmt.Sprintf("%s-%d: this replica's records differ from the other replicas'; it serves nothing until it has fetched them again", e.Topic, e.Partition)
	}
	return fmt.Sprintf("%s-%d: records can't be read: %s is damaged at byte %d (%s); this node fetches them from another replica, if there is one",
		e.Topic, e.Partition, e.Cause.File, e.Cause.Offset, e.Cause.Reason)
}

// Is matches store.ErrStorage and store.ErrDamaged.
func (e *DamageError) Is(target error) bool {
	return target == store.ErrStorage || target == store.ErrDamaged
}
