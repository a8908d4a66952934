package state

import (
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A partition does not know a producer in two cases:
//
//   - The producer is new here, and its first batch has sequence 0. That batch may have been refused for a transient
//     reason, while later batches were in flight. If a later batch were written, the first batch could never be
//     written: its sequence would be too old (KAFKA-14359, KAFKA-15591).
//   - The partition has forgotten the producer, or is a new one of the same name. The producer goes
//     on with any sequence, and some clients stop permanently if they are told that it is out of
//     order.
//
// The batch alone does not show which case applies, but a second attempt does. Clients send a refused batch again only
// after everything that they had in flight to the partition is answered, and then begin with the lowest sequence
// (Java's RecordAccumulator.shouldStopDrainBatchesForPartition, librdkafka's rd_kafka_idemp_drain_toppar, franz-go's
// recBuf.okOnSink, Sarama's partitionMuter). So a batch of an unknown producer that does not begin at 0 is refused with
// an error that every client retries. If the same batch comes again in the same term, and no batch with a lower
// sequence has arrived, it is accepted as the producer's first batch.
//
// Kafka accepts any first sequence, and from 4.5 on only 0 while a partition has never had a record
// (KAFKA-15591). A producer that goes on in a topic that was created again may fail permanently
// then.

const (
	// EarlyAge is how long a refused batch keeps batches with higher sequences from being accepted
	// as the first one.
	EarlyAge = time.Minute
	// maxEarly bounds the producers whose refused batches a partition remembers. Other producers
	// wait until some of these have succeeded.
	maxEarly = 4096
)

// earlyBatch is the batch with the lowest sequence that an unknown producer has sent.
type earlyBatch struct {
	epoch    int16
	sequence int32
	since    time.Time // of the first attempt
}

// earlyBatches has the early batches by producer.
type earlyBatches map[int64]earlyBatch

// hasCapacity reports whether one more producer can be remembered. At the limit, it checks one of
// the entries, and deletes it if it is older than EarlyAge.
func (e *earlyBatches) hasCapacity(now time.Time) bool {
	if *e == nil {
		*e = earlyBatches{}
	}
	if len(*e) < maxEarly {
		return true
	}
	for id, b := range *e {
		if now.Sub(b.since) > EarlyAge {
			delete(*e, id)
		}
		break
	}
	return len(*e) < maxEarly
}

// sequenceBefore says whether a is lower than b. Sequences wrap at 2^31.
func sequenceBefore(a, b int32) bool { return a != b && (b-a)&0x7fffffff < 1<<30 }

// refused is called for a batch that is not written, for any reason. If a batch of the same producer with a higher
// sequence is remembered, refused forgets it, so that its retry is not accepted as the producer's first batch.
func (e *earlyBatches) refused(h *record.Header) {
	first, ok := (*e)[h.ProducerID]
	if ok && first.epoch == h.ProducerEpoch && sequenceBefore(h.BaseSequence, first.sequence) {
		delete(*e, h.ProducerID)
	}
}

// check returns nil if a batch of an unknown producer may be its first one here.
func (e *earlyBatches) check(h *record.Header, clk clock.Clock) error {
	now := clk.Now()
	first, known := (*e)[h.ProducerID]
	same := known && first.epoch == h.ProducerEpoch
	lowest := !same || sequenceBefore(h.BaseSequence, first.sequence) || now.Sub(first.since) > EarlyAge
	switch {
	case same && h.BaseSequence == first.sequence, lowest && h.BaseSequence == 0:
		delete(*e, h.ProducerID)
		return nil
	case lowest && (known || e.hasCapacity(now)):
		(*e)[h.ProducerID] = earlyBatch{h.ProducerEpoch, h.BaseSequence, now}
	}
	return fmt.Errorf("%w: producer %d is not known here, and this batch begins with sequence %d",
		ErrEarlyBatch, h.ProducerID, h.BaseSequence)
}
