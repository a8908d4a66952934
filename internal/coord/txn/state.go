package txn

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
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

// ends reports whether the outcome is decided and markers are being written.
func (s State) ends() bool { return s == PrepareCommit || s == PrepareAbort }

// IsOpen reports whether a transaction has begun, and some of its partitions may lack their markers.
func (s State) IsOpen() bool { return s == Ongoing || s.ends() }

// Partition is a partition of a topic.
type Partition struct {
	Topic string
	// ID is the topic's id. Zero means the topic that has the name now: nodes of earlier releases
	// know and write only the name.
	ID    uuid.UUID
	Index int32
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), slices.Compare(a.ID[:], b.ID[:]), cmp.Compare(a.Index, b.Index))
}

// lastEpoch is the highest epoch with which a producer may begin a transaction. The epoch above it is reserved for
// fencing.
const lastEpoch = math.MaxInt16 - 1

// txnMetadata is the persistent state of a transactional id. An update replaces it as a whole.
type txnMetadata struct {
	producer int64
	epoch    int16 // -1: the id is new
	// before is the producer's epoch before it was last raised. With this epoch the producer may repeat its request, or
	// resume after a timeout. -1: another producer has taken over.
	before int16
	// previous is the producer id whose epochs were used up, -1 if there is none.
	previous int64
	// next is the producer id that follows when this transaction has ended, or -1 if the id does not change.
	next       int64
	timeout    int32 // in ms
	state      State
	partitions []Partition // sorted
	// started is when the transaction began, in ms since 1970, but at least 1 more than for the previous transaction.
	// It is the transaction's number.
	started int64
	updated int64 // in ms since 1970
	origin  origin
}

// newFacts returns the metadata of a new transactional id.
func newFacts(producer int64) txnMetadata {
	return txnMetadata{producer: producer, epoch: -1, before: -1, previous: -1, next: -1}
}

// Tagged fields that Kafka does not know, and skips. Release e197422 knows only tagBefore.
const (
	tagBefore = 10_000 // txnMetadata.before
	// tagBeforeLast takes the place of tagBefore if the epochs are used up and no producer id
	// follows yet. Release e197422 would give the producer the epoch that fences, and could not end
	// its next transaction. Without tagBefore that release fences the producer.
	tagBeforeLast = 10_001
	tagOrigin     = 10_002 // txnMetadata.origin
	tagTopicID    = 10_000 // the id of a topic in the transaction
)

func keyOf(id string) []byte { k := kmsg.TxnMetadataKey{TransactionalID: id}; return k.AppendTo(nil) }

// parseKey returns the transactional id in the key of a record.
func parseKey(key []byte) (id string, err error) {
	var k kmsg.TxnMetadataKey
	err = k.ReadFrom(key)
	return k.TransactionalID, err
}

func (f *txnMetadata) record(id string) coord.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = 1
	v.ProducerID, v.ProducerEpoch, v.TimeoutMillis, v.State = f.producer, f.epoch, f.timeout, kmsg.TransactionState(f.state)
	v.LastUpdateTimestamp, v.StartTimestamp = f.updated, f.started
	v.PreviousProducerID, v.NextProducerID = f.previous, f.next
	for i, p := range f.partitions {
		if i == 0 || f.partitions[i-1].Topic != p.Topic || f.partitions[i-1].ID != p.ID {
			t := kmsg.TxnMetadataValueTopic{Topic: p.Topic}
			if p.ID != (uuid.UUID{}) {
				t.UnknownTags.Set(tagTopicID, p.ID[:])
			}
			v.Topics = append(v.Topics, t)
		}
		t := &v.Topics[len(v.Topics)-1]
		t.Partitions = append(t.Partitions, p.Index)
	}
	if f.before >= 0 {
		tag := uint32(tagBefore)
		if f.epoch > lastEpoch && f.next < 0 {
			tag = tagBeforeLast
		}
		v.UnknownTags.Set(tag, binary.BigEndian.AppendUint16(nil, uint16(f.before)))
	}
	if o := f.origin; o.after != 0 {
		v.UnknownTags.Set(tagOrigin, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, uint16(o.epoch)), uint64(o.after)))
	}
	return coord.Record{Key: keyOf(id), Value: v.AppendTo(nil)}
}

// parseFacts decodes the value of a record in __transaction_state.
func parseFacts(value []byte) (txnMetadata, error) {
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return txnMetadata{}, err
	}
	f := txnMetadata{
		producer: v.ProducerID, epoch: v.ProducerEpoch, before: -1, previous: v.PreviousProducerID, next: v.NextProducerID,
		timeout: v.TimeoutMillis, state: State(v.State), started: v.StartTimestamp, updated: v.LastUpdateTimestamp,
	}
	if f.state < Empty || f.state > CompleteAbort {
		return txnMetadata{}, fmt.Errorf("state %d", v.State)
	}
	for _, t := range v.Topics {
		var id uuid.UUID
		t.UnknownTags.Each(func(tag uint32, b []byte) {
			if tag == tagTopicID && len(b) == len(id) {
				id = uuid.UUID(b)
			}
		})
		for _, i := range t.Partitions {
			f.partitions = append(f.partitions, Partition{t.Topic, id, i})
		}
	}
	slices.SortFunc(f.partitions, comparePartitions)
	v.UnknownTags.Each(func(tag uint32, b []byte) {
		if tag == tagOrigin && len(b) == 10 {
			f.origin = origin{int16(binary.BigEndian.Uint16(b)), int64(binary.BigEndian.Uint64(b[2:]))}
		}
		if (tag == tagBefore || tag == tagBeforeLast) && len(b) == 2 {
			f.before = int16(binary.BigEndian.Uint16(b))
		}
	})
	return f, nil
}

// has reports whether the transaction is ongoing and has all of these partitions.
func (f *txnMetadata) has(all []Partition) bool {
	if f.state != Ongoing {
		return false
	}
	for _, p := range all {
		if _, ok := slices.BinarySearchFunc(f.partitions, p, comparePartitions); !ok {
			return false
		}
	}
	return true
}

// names reports whether the transaction is ongoing and has partitions with these names, regardless
// of the topics' ids.
func (f *txnMetadata) names(all []Partition) bool {
	return f.state == Ongoing && !slices.ContainsFunc(all, func(p Partition) bool { return !hasNamed(f.partitions, p.Topic, p.Index) })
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
		at += sort.Search(len(sorted)-at, func(i int) bool { return sorted[at+i].Topic != topic || sorted[at+i].ID != id })
	}
	return false
}

// with returns the metadata with more partitions. It begins a transaction if none is ongoing.
func (f *txnMetadata) with(more []Partition, now int64) txnMetadata {
	next := *f
	next.updated = now
	if f.state != Ongoing {
		next.state, next.partitions, next.started = Ongoing, nil, max(now, f.started+1)
		next.origin = origin{f.epoch, f.started}
		if f.state == Empty || f.started == 0 || f.origin.after != 0 && f.origin.epoch != f.epoch {
			next.origin.after = firstOfEpoch
		}
	}
	next.partitions = slices.Concat(next.partitions, more)
	slices.SortFunc(next.partitions, comparePartitions)
	next.partitions = slices.Clone(slices.Compact(next.partitions)) // drops the spare capacity left by duplicates
	return next
}

// ending returns the metadata with the decision to commit or abort, and with the given producer epoch.
func (f *txnMetadata) ending(commit bool, epoch, before int16, now int64) txnMetadata {
	next := *f
	next.state, next.epoch, next.before, next.updated = PrepareAbort, epoch, before, now
	if commit {
		next.state = PrepareCommit
	}
	return next
}

// complete returns the metadata once every partition has its marker.
func (f *txnMetadata) complete(now int64) txnMetadata {
	next := *f
	next.state, next.partitions, next.updated = f.state+(CompleteCommit-PrepareCommit), nil, now
	if f.next >= 0 {
		next.producer, next.epoch, next.previous, next.next = f.next, 0, f.producer, -1
	}
	return next
}

// rotated returns the metadata with another producer id, because the epochs of the present one are
// used up.
func (f *txnMetadata) rotated(producer int64, now int64) txnMetadata {
	next := *f
	next.producer, next.epoch, next.previous, next.updated = producer, 0, f.producer, now
	return next
}

// identity returns the producer id and the epoch with which the producer continues after this transaction.
func (f *txnMetadata) identity() identity {
	if f.next >= 0 {
		return identity{f.next, 0}
	}
	return identity{f.producer, f.epoch}
}

// committed reports whether the last decision was to commit.
func (f *txnMetadata) committed() bool { return f.state == PrepareCommit || f.state == CompleteCommit }
