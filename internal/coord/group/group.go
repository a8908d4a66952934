package group

import (
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// group is a group of any type, with its offsets.
type group struct {
	id string

	// classic is the state of a classic group. A group that has only offsets is a classic group.
	classic *classicGroup
	// consumer is the state of a consumer group, nil for a classic group. While it is set, classic
	// has no members, except while a classic group is being changed into a consumer group
	// (migrate.go).
	consumer *consumerGroup
	// share is the state of a share group, nil for the other types. A share group keeps its type.
	share *shareGroup
	// streams is the state of a streams group, nil for the other types. While it is set, classic
	// has no members.
	streams *streamsGroup

	offsets map[record.TopicPartition]*offset
	pending pendingOffsets

	// offsetBytes is about how much memory offsets takes.
	offsetBytes int
	// countedBytes is the group's part of Coordinator.usedBytes (see group.memory).
	countedBytes int
	// peakBytes is the highest countedBytes since the last call of shrink.
	peakBytes int
	// writingBytes is how much memory the commits that are being written will add.
	writingBytes int
	// idleBytes is the group's part of Coordinator.idleBytes.
	idleBytes int

	// created is when this node created or loaded the group, in ms since 1970.
	created int64
	// usedBefore is how long the group counts as having been in use before created, in ms.
	usedBefore int64
	// returned says that the group was dormant before, so that it does not count as new.
	returned bool

	writes    []*write // the writes in flight, in the order in which they began
	onWritten []func() // functions given to afterWrites that writeEnded must call
	// deleting says that the group's tombstones are being written. Nothing may be added to the group.
	deleting bool

	// leftovers are the unwritten tombstones for consumer group records that an interrupted migration between the
	// classic and the consumer protocol has left in the log (see dropConsumerGroup).
	leftovers         []coord.Record
	deletingLeftovers bool // a batch of leftovers is being written
}

// Types of groups.
const (
	TypeClassic  = "classic"
	TypeConsumer = "consumer"
	TypeShare    = "share"
	TypeStreams  = "streams"
)

// hasOnlyOffsets reports whether nothing but offsets, if any, is known of the group.
func (g *group) hasOnlyOffsets() bool { return g.kind().hasOnlyOffsets() }

// hasOffsets reports whether the group has offsets, or may get some at the end of a transaction.
func (g *group) hasOffsets() bool { return len(g.offsets) > 0 || g.pending.count > 0 }
