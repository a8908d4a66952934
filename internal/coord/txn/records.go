package txn

import (
	"encoding/binary"
	"fmt"
	"slices"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
)

// Tagged fields that Kafka does not know, and skips. Release e197422 knows only tagBefore.
const (
	tagBefore = 10_000 // txnMetadata.previousEpoch
	// tagBeforeLast takes the place of tagBefore if the epochs are exhausted and no producer id
	// follows yet. Release e197422 would give the producer the epoch that is reserved for fencing, and could not end
	// its next transaction. Without tagBefore that release fences the producer.
	tagBeforeLast = 10_001
	tagOrigin     = 10_002 // txnMetadata.origin
	tagTopicID    = 10_000 // the id of a topic in the transaction
)

// The sizes of the tagged fields, in bytes. Their numbers are big-endian.
const (
	epochBytes  = 2
	originBytes = epochBytes + 8 // origin.epoch, then origin.after
)

// keyOf returns the key of a transactional id's records.
func keyOf(id string) []byte {
	k := kmsg.TxnMetadataKey{TransactionalID: id}
	return k.AppendTo(nil)
}

// parseKey returns the transactional id in the key of a record.
func parseKey(key []byte) (id string, err error) {
	var k kmsg.TxnMetadataKey
	err = k.ReadFrom(key)
	return k.TransactionalID, err
}

// record encodes the metadata as a record of __transaction_state.
func (m *txnMetadata) record(id string) coord.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = 1
	v.ProducerID = m.producer
	v.ProducerEpoch = m.epoch
	v.TimeoutMillis = m.timeout
	v.State = kmsg.TransactionState(m.state)
	v.LastUpdateTimestamp = m.updated
	v.StartTimestamp = m.started
	v.PreviousProducerID = m.previousProducer
	v.NextProducerID = m.nextProducer

	for i, p := range m.partitions {
		startsTopic := i == 0 || m.partitions[i-1].Topic != p.Topic || m.partitions[i-1].ID != p.ID
		if startsTopic {
			t := kmsg.TxnMetadataValueTopic{Topic: p.Topic}
			if p.ID != (uuid.UUID{}) {
				t.UnknownTags.Set(tagTopicID, p.ID[:])
			}
			v.Topics = append(v.Topics, t)
		}
		t := &v.Topics[len(v.Topics)-1]
		t.Partitions = append(t.Partitions, p.Index)
	}

	if m.previousEpoch >= 0 {
		tag := uint32(tagBefore)
		if m.epoch > maxEpoch && m.nextProducer < 0 {
			tag = tagBeforeLast
		}
		v.UnknownTags.Set(tag, binary.BigEndian.AppendUint16(nil, uint16(m.previousEpoch)))
	}
	if m.origin.after != 0 {
		b := binary.BigEndian.AppendUint16(nil, uint16(m.origin.epoch))
		b = binary.BigEndian.AppendUint64(b, uint64(m.origin.after))
		v.UnknownTags.Set(tagOrigin, b)
	}
	return coord.Record{Key: keyOf(id), Value: v.AppendTo(nil)}
}

// parseMetadata decodes the value of a record in __transaction_state.
func parseMetadata(value []byte) (txnMetadata, error) {
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return txnMetadata{}, err
	}

	m := txnMetadata{
		producer:         v.ProducerID,
		epoch:            v.ProducerEpoch,
		previousEpoch:    -1,
		previousProducer: v.PreviousProducerID,
		nextProducer:     v.NextProducerID,
		timeout:          v.TimeoutMillis,
		state:            State(v.State),
		started:          v.StartTimestamp,
		updated:          v.LastUpdateTimestamp,
	}
	if m.state < Empty || m.state > CompleteAbort {
		return txnMetadata{}, fmt.Errorf("state %d", v.State)
	}

	for _, t := range v.Topics {
		var id uuid.UUID
		t.UnknownTags.Each(func(tag uint32, b []byte) {
			if tag == tagTopicID && len(b) == len(id) {
				id = uuid.UUID(b)
			}
		})
		for _, index := range t.Partitions {
			m.partitions = append(m.partitions, Partition{t.Topic, id, index})
		}
	}
	slices.SortFunc(m.partitions, comparePartitions)

	v.UnknownTags.Each(func(tag uint32, b []byte) {
		if tag == tagOrigin && len(b) == originBytes {
			m.origin.epoch = int16(binary.BigEndian.Uint16(b))
			m.origin.after = int64(binary.BigEndian.Uint64(b[epochBytes:]))
		}
		if (tag == tagBefore || tag == tagBeforeLast) && len(b) == epochBytes {
			m.previousEpoch = int16(binary.BigEndian.Uint16(b))
		}
	})
	return m, nil
}
