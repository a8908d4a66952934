package txn

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
)

// joinAge is the maximum staleness of a response from Coordinator.Join.
const joinAge = time.Second

// JoinRequest adds partitions to a producer's transaction, like Kafka's AddPartitionsToTxn.
type JoinRequest struct {
	ID         string
	ProducerID int64
	Epoch      int16
	Partitions []Partition
	// Verify only checks that the partitions belong to the ongoing transaction, to which the
	// producer has added them by name. If a topic was deleted and created again since, the new one
	// belongs to the transaction too. Without Verify the partitions are added, and begin a
	// transaction if none is ongoing.
	Verify bool
}

// joinRequest is a queued JoinRequest with its callback.
type joinRequest struct {
	JoinRequest
	done func(number int64, err error)
}

// Join adds or verifies the partitions, and calls done with the transaction's number: its start time, made
// unique for the transactional id. A failed verification gives ErrNotInTransaction.
//
// The answer may be out of date by joinAge. This does no harm: the partition refuses batches with
// the number of a transaction that has ended.
func (c *Coordinator) Join(req JoinRequest, done func(number int64, err error)) {
	if c.recovering(req.ID) {
		done(0, ErrLoading)
		return
	}

	coord.AskRecent(c.Runtime, req.ID, joinAge, done, func(st coord.State, done func(int64, error)) {
		s := st.(*shard)
		fail := func(err error) { done(0, err) }
		s.find(req.ID, fail, func(t *transaction) {
			if t == nil {
				s.Reply(func() { fail(ErrUnknownProducer) })
				return
			}
			s.enqueue(t, &request{join: &joinRequest{req, done}, fail: fail})
		})
	})
}

// runJoins handles the JoinRequests at the head of the queue, and persists them in one write.
func (s *shard) runJoins(t *transaction) {
	var adding []*joinRequest
	var partitions []Partition
	n := 0
	for ; n < len(t.queue) && t.queue[n].join != nil; n++ {
		j := t.queue[n].join
		err := t.checkProducer(j.ProducerID, j.Epoch)
		switch {
		case err != nil:
			s.Reply(func() { j.done(0, err) })
		case t.has(j.Partitions):
			number := t.started
			s.Reply(func() { j.done(number, nil) })
		case j.Verify && !t.hasByName(j.Partitions):
			s.Reply(func() { j.done(0, ErrNotInTransaction) })
		default:
			adding = append(adding, j)
			partitions = append(partitions, j.Partitions...)
		}
	}

	t.queue = slices.Delete(t.queue, 0, n)
	if len(adding) == 0 {
		return
	}

	next := t.withPartitions(partitions, s.coordinator.WallTime())
	answer := func(err error) {
		for _, j := range adding {
			if err != nil {
				j.done(0, err)
			} else {
				j.done(next.started, nil)
			}
		}
	}
	s.write(t, next, answer)
}

// checkProducer returns an error if the transactional id does not belong to the producer, or not
// any more.
func (m *txnMetadata) checkProducer(producer int64, epoch int16) error {
	switch {
	case m.epoch < 0 || producer != m.producer:
		return ErrUnknownProducer
	case epoch != m.epoch, epoch > maxEpoch: // The highest epoch is reserved for fencing.
		return ErrFenced
	}
	return nil
}
