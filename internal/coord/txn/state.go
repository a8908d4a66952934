package txn

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"uuid"
)

// State is the phase of a transactional id's transaction. The values are Kafka's.
type State int8

// The states; see the package comment.
const (
	Empty State = iota
	Ongoing
	PrepareCommit
	PrepareAbort
	CompleteCommit
	CompleteAbort
)

var stateNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

// String returns Kafka's name.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return fmt.Sprintf("State(%d)", int8(s))
	}
	return stateNames[s]
}

// isEnding reports whether the outcome is decided and markers are being written.
func (s State) isEnding() bool { return s == PrepareCommit || s == PrepareAbort }

// IsOpen reports whether a transaction has begun, and some of its partitions may lack their markers.
func (s State) IsOpen() bool { return s == Ongoing || s.isEnding() }

// Partition is a partition of a topic.
type Partition struct {
	Topic string
	// ID is the topic's id. Zero means the topic that has the name now: the records of earlier releases
	// have only the name.
	ID    uuid.UUID
	Index int32
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), slices.Compare(a.ID[:], b.ID[:]), cmp.Compare(a.Index, b.Index))
}

// maxEpoch is the highest epoch with which a producer may begin a transaction. The epoch above it is reserved for
// fencing.
const maxEpoch = math.MaxInt16 - 1

// txnMetadata is the persistent state of a transactional id. An update replaces it as a whole.
type txnMetadata struct {
	producer int64
	epoch    int16 // -1 if the id is new
	// previousEpoch is the producer's epoch before the last bump. With this epoch the producer may repeat its request, or
	// resume after a timeout. It is -1 if another producer has taken over.
	previousEpoch int16
	// previousProducer is the producer id whose epochs were exhausted, or -1 if there is none.
	previousProducer int64
	// nextProducer is the producer id that follows when this transaction has ended, or -1 if the id does not change.
	nextProducer int64

	timeout    int32 // in ms
	state      State
	partitions []Partition // sorted
	// started is when the transaction began, in ms since 1970, but at least 1 more than for the previous transaction.
	// It is the transaction's number.
	started int64
	updated int64 // in ms since 1970
	origin  origin
}

// newMetadata returns the metadata of a new transactional id.
func newMetadata(producer int64) txnMetadata {
	return txnMetadata{producer: producer, epoch: -1, previousEpoch: -1, previousProducer: -1, nextProducer: -1}
}

// has reports whether the transaction is ongoing and has all of these partitions.
func (m *txnMetadata) has(all []Partition) bool {
	if m.state != Ongoing {
		return false
	}
	for _, p := range all {
		if _, ok := slices.BinarySearchFunc(m.partitions, p, comparePartitions); !ok {
			return false
		}
	}
	return true
}

// hasByName reports whether the transaction is ongoing and has partitions with these names, regardless
// of the topics' ids.
func (m *txnMetadata) hasByName(all []Partition) bool {
	if m.state != Ongoing {
		return false
	}
	for _, p := range all {
		if !hasNamed(m.partitions, p.Topic, p.Index) {
			return false
		}
	}
	return true
}

// hasNamed reports whether sorted has a partition with this topic name and index, whatever its topic id is. It searches
// once for each topic id that occurs with the name.
func hasNamed(sorted []Partition, topic string, index int32) bool {
	at, _ := slices.BinarySearchFunc(sorted, Partition{Topic: topic, Index: math.MinInt32}, comparePartitions)
	for at < len(sorted) && sorted[at].Topic == topic {
		id := sorted[at].ID
		if _, found := slices.BinarySearchFunc(sorted, Partition{topic, id, index}, comparePartitions); found {
			return true
		}

		// Skip the other partitions of this topic id.
		at += sort.Search(len(sorted)-at, func(i int) bool { return sorted[at+i].Topic != topic || sorted[at+i].ID != id })
	}
	return false
}

// withPartitions returns the metadata with more partitions. It begins a transaction if none is ongoing.
func (m *txnMetadata) withPartitions(more []Partition, now int64) txnMetadata {
	next := *m
	next.updated = now

	if m.state != Ongoing {
		next.state = Ongoing
		next.partitions = nil
		next.started = max(now, m.started+1)
		next.origin = origin{epoch: m.epoch, after: m.started}

		epochChanged := m.origin.after != 0 && m.origin.epoch != m.epoch
		if m.state == Empty || m.started == 0 || epochChanged {
			next.origin.after = firstOfEpoch
		}
	}

	next.partitions = slices.Concat(next.partitions, more)
	slices.SortFunc(next.partitions, comparePartitions)
	next.partitions = slices.Clone(slices.Compact(next.partitions)) // Drop the spare capacity left by duplicates.
	return next
}

// ending returns the metadata with the decision to commit or abort, and with the given producer epoch.
func (m *txnMetadata) ending(commit bool, epoch, previousEpoch int16, now int64) txnMetadata {
	next := *m
	next.state = PrepareAbort
	if commit {
		next.state = PrepareCommit
	}
	next.epoch = epoch
	next.previousEpoch = previousEpoch
	next.updated = now
	return next
}

// complete returns the metadata once every partition has its marker.
func (m *txnMetadata) complete(now int64) txnMetadata {
	// Both Complete states have the same distance from their Prepare states.
	const prepareToComplete = CompleteCommit - PrepareCommit

	next := *m
	next.state = m.state + prepareToComplete
	next.partitions = nil
	next.updated = now

	if m.nextProducer >= 0 {
		next.producer = m.nextProducer
		next.epoch = 0
		next.previousProducer = m.producer
		next.nextProducer = -1
	}
	return next
}

// rotated returns the metadata with another producer id, because the current one has exhausted its epochs.
func (m *txnMetadata) rotated(producer int64, now int64) txnMetadata {
	next := *m
	next.producer = producer
	next.epoch = 0
	next.previousProducer = m.producer
	next.updated = now
	return next
}

// identity returns the producer id and the epoch with which the producer continues after this transaction.
func (m *txnMetadata) identity() identity {
	if m.nextProducer >= 0 {
		return identity{m.nextProducer, 0}
	}
	return identity{m.producer, m.epoch}
}

// committed reports whether the last decision was to commit.
func (m *txnMetadata) committed() bool { return m.state == PrepareCommit || m.state == CompleteCommit }
