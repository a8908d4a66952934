package txn

import (
	"container/list"
	"errors"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// transaction is a transactional id in memory, with its current or last transaction.
type transaction struct {
	id     string
	digest digest
	txnMetadata
	writing bool       // A metadata write is in flight, and requests wait for it.
	unsaved bool       // The transaction is complete, and the log does not say so yet.
	queue   []*request // in the order in which they came

	charged int64         // its part of the memory for idle or for busy ids
	idle    *list.Element // its place in cache.idle; nil while it counts as busy

	holdTimer coord.Timer // answers requests that have waited for holdTime
	saveTimer coord.Timer // writes the completion record again
}

// request is a queued client request for a transactional id.
type request struct {
	// run executes the request, or answers it with an error.
	run func()
	// fail answers a request that was not run.
	fail func(error)
	// join is set for requests that need partitions in the transaction. Consecutive requests of this kind in the queue
	// share one write.
	join *joinRequest
	// runsWhileEnding says that the request need not wait until the transaction's markers are written.
	runsWhileEnding bool

	until time.Duration // when the request fails with ErrConcurrent if it is still queued
}

// maxQueue bounds the requests that wait for one transactional id.
const maxQueue = 10_000

// enqueue runs a request as soon as those before it are done.
func (s *shard) enqueue(t *transaction, r *request) {
	if len(t.queue) >= maxQueue {
		s.Reply(func() { r.fail(ErrConcurrent) })
		return
	}

	r.until = s.coordinator.Now() + holdTime
	t.queue = append(t.queue, r)
	s.run(t)
}

// requeue puts a request that must wait back at the head of the queue, for another holdTime.
func (s *shard) requeue(t *transaction, r *request) {
	r.until = s.coordinator.Now() + holdTime
	t.queue = append([]*request{r}, t.queue...)
}

// run runs the requests that need not wait.
func (s *shard) run(t *transaction) {
	for !t.writing && len(t.queue) > 0 && !s.unloaded {
		r := t.queue[0]
		if t.state.isEnding() && !r.runsWhileEnding {
			break
		}
		if r.join != nil {
			s.runJoins(t)
			continue
		}
		t.queue = slices.Delete(t.queue, 0, 1)
		r.run()
	}

	t.queue = coord.Trim(t.queue)
	if len(t.queue) > 0 {
		s.SetTimerNoLater(&t.holdTimer, t.queue[0].until)
	} else {
		s.StopTimer(&t.holdTimer)
	}
	s.release(t)
}

// answerHeld fails the requests that have waited for holdTime with ErrConcurrent.
func (s *shard) answerHeld(t *transaction, now time.Duration) {
	t.queue = slices.DeleteFunc(t.queue, func(r *request) bool {
		late := r.until <= now
		if late {
			s.Reply(func() { r.fail(ErrConcurrent) })
		}
		return late
	})

	t.queue = coord.Trim(t.queue)
	if len(t.queue) > 0 {
		s.SetTimer(&t.holdTimer, t.queue[0].until)
	}
	s.release(t)
}

// write appends next to the log and makes it the current metadata once it commits. It then calls
// answer without the lock.
func (s *shard) write(t *transaction, next txnMetadata, answer func(error)) {
	s.writeThen(t, next, func(err error) { s.Reply(func() { answer(err) }) })
}

// writeThen is write with a callback that runs with the lock held, even if the shard has been dropped.
func (s *shard) writeThen(t *transaction, next txnMetadata, then func(error)) {
	t.writing = true
	s.release(t)

	ended := func(offset int64, err error) {
		t.writing = false
		if err == nil {
			t.txnMetadata = next
			s.written(t, offset, next.updated)
			s.entered(t)
		} else {
			err = coord.ClientError(err, ErrTooManyPartitions)
		}
		then(err)
		s.run(t)
	}

	r := next.record(t.id)
	if next.state == Ongoing && !s.mayGrowTo(r) {
		ended(-1, partition.ErrRecordTooLarge)
		return
	}
	s.Append([]coord.Record{r}, ended, then)
}

// maxOngoingBytes bounds the record of an ongoing transaction, before compression. The record of
// its decision is longer, and must fit into a batch too. Batches of Topic have up to
// config.MaxBatchBytes, regardless of message.max.bytes.
const maxOngoingBytes = config.MaxBatchBytes / 16 * 15

// mayGrowTo reports whether r is small enough for the record of an ongoing transaction.
func (s *shard) mayGrowTo(r coord.Record) bool {
	limit := s.coordinator.cfg.MaxMessageBytes
	return len(r.Value) <= maxOngoingBytes && (limit == nil || coord.Fits(r, limit()))
}

// entered starts the work that a transaction's new state requires.
func (s *shard) entered(t *transaction) {
	o := s.track(t.digest, &t.txnMetadata)
	switch {
	case t.state == Ongoing:
		s.setTimeout(o)
	case t.state.isEnding():
		s.StopTimer(&o.timer)
		s.stopMarking(o)
		s.sendMarkers(t, o)
	}
}

// timedOut aborts a transaction that was ongoing for too long. Its producer can only continue with a new epoch.
func (s *shard) timedOut(t *transaction, o *openTransaction) {
	s.SetTimer(&o.timer, s.coordinator.Now()+retryDelay) // Retry until the abort is written.
	if t.writing || s.coordinator.recovering(t.id) {
		return
	}

	// The callback runs without the lock, so it must not read t.
	id := t.id
	producer := t.producer
	epoch := t.epoch
	timeout := t.timeout
	s.write(t, t.aborted(true, s.coordinator.WallTime()), func(err error) {
		if err != nil && !errors.Is(err, ErrNotCoordinator) { // After ErrNotCoordinator the abort may still have been written.
			return
		}
		s.coordinator.counters.timedOut.Add(1)
		s.log.Info("a transaction has timed out and is aborted", "id", id, "producer", producer, "epoch", epoch, "timeout_ms", timeout)
	})
}

// aborted returns the metadata with the transaction aborted, and with a new epoch, so that late requests of the
// transaction are rejected. mayResume says whether the producer that began the transaction may ask for the new epoch and
// continue. Otherwise the producer is fenced.
func (t *transaction) aborted(mayResume bool, now int64) txnMetadata {
	previousEpoch := int16(-1)
	if mayResume {
		previousEpoch = t.epoch
	}

	epoch := min(t.epoch, maxEpoch) + 1 // The log may have any epoch, and the bump must not overflow.
	return t.ending(false, epoch, previousEpoch, now)
}
