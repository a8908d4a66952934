package txn

import (
	"time"

	"github.com/chronik-go/chronik/internal/coord"
)

// openTransaction is the part of a transaction that stays in memory from its first partition until its last marker, even
// if its id is evicted. It does not grow with the transaction's partitions.
type openTransaction struct {
	digest  digest
	ending  bool  // its outcome is decided
	queued  bool  // it is in one of the shard's queues
	timeout int32 // in ms
	started int64 // in ms since 1970
	// timer aborts an ongoing transaction, and retries whatever has failed for one that is ending.
	timer   coord.Timer
	marking *marking // nil until its markers are sent
}

// agenda has the open transactions that wait for the coordinator to act.
type agenda struct {
	// evicted has those whose ids must be read back. Only one is read at a time, so that thousands of timeouts do not
	// delay the reads for clients.
	evicted []*openTransaction
	// unmarked has those that wait for memory for their markers.
	unmarked []*openTransaction
	working  bool // one of them is being read back
}

// retryPause is the delay before the coordinator tries again to abort or complete a transaction, because a read or a
// write has failed, or another write was in flight.
const retryPause = 100 * time.Millisecond

// track brings the shard's open transactions up to date with an id's metadata. It returns nil if the id has none.
func (s *shard) track(d digest, f *txnMetadata) *openTransaction {
	if !f.state.IsOpen() {
		s.untrack(d)
		return nil
	}

	o := s.open[d]
	if o == nil {
		o = &openTransaction{digest: d}
		o.timer = coord.NewTimer(func(time.Duration) { s.attend(o) })
		s.open[d] = o
		s.memory.stored.add(openBytes)
	}
	o.ending = f.state.ends()
	o.timeout = f.timeout
	o.started = f.started
	return o
}

// untrack forgets an id's open transaction, if it has one.
func (s *shard) untrack(d digest) {
	o := s.open[d]
	if o == nil {
		return
	}

	s.StopTimer(&o.timer)
	s.stopMarking(o)
	delete(s.open, d)
	s.memory.stored.add(-openBytes)
}

// setTimeout makes sure that an ongoing transaction is aborted when its time is up.
func (s *shard) setTimeout(o *openTransaction) {
	// The start time comes from the clock of the node that was the coordinator then, which may have been ahead of this
	// node's clock.
	left := min(max(o.started+int64(o.timeout)-s.coordinator.EarliestTime(), 0), int64(o.timeout))
	s.SetTimerNoLater(&o.timer, s.coordinator.Now()+time.Duration(left)*time.Millisecond)
}

// attend takes the next step of a transaction that has timed out or is ending.
func (s *shard) attend(o *openTransaction) {
	t := s.ids[o.digest]
	switch {
	case o.marking != nil && !o.marking.isDone():
		s.resendMarkers(o)
	case t != nil:
		s.advance(t, o)
	default:
		s.postpone(&s.agenda.evicted, o)
	}
}

// advance is attend for the steps that need the id in memory.
func (s *shard) advance(t *transaction, o *openTransaction) {
	switch {
	case !o.ending:
		s.timedOut(t, o)
	case o.marking == nil:
		s.sendMarkers(t, o)
	case o.marking.isDone():
		s.complete(t, o)
	}
}

// postpone adds a transaction to a queue of the agenda.
func (s *shard) postpone(queue *[]*openTransaction, o *openTransaction) {
	if !o.queued {
		o.queued = true
		*queue = append(*queue, o)
	}
	s.later(s.work)
}

// work advances the next transaction of the agenda, and then calls itself again.
func (s *shard) work() {
	a := &s.agenda
	queue := &a.evicted
	if len(*queue) == 0 && !s.memory.markers.isFull() {
		queue = &a.unmarked
	}
	if a.working || len(*queue) == 0 {
		return
	}

	o := (*queue)[0]
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	o.queued = false
	if s.open[o.digest] != o {
		s.later(s.work)
		return
	}

	a.working = true
	s.lookUp(o.digest, func(t *transaction, err error) {
		a.working = false
		switch {
		case s.unloaded:
			return
		case s.open[o.digest] != o:
		case err != nil:
			s.SetTimer(&o.timer, s.coordinator.Now()+lastPause)
		default:
			s.advance(t, o)
		}
		s.later(s.work)
	})
}
