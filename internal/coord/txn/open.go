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

// backlog has the open transactions that wait for the coordinator to act.
type backlog struct {
	// evicted has those whose ids must be read back. Only one is read at a time, so that thousands of timeouts do not
	// delay the reads for clients.
	evicted []*openTransaction
	// unmarked has those that wait for memory for their markers.
	unmarked []*openTransaction
	working  bool // one of them is being read back
}

// retryDelay is the delay before the coordinator tries again to abort or complete a transaction, because a read or a
// write has failed, or another write was in flight.
const retryDelay = 100 * time.Millisecond

// track brings the shard's open transactions up to date with an id's metadata. It returns nil if the id has none.
func (s *shard) track(d digest, m *txnMetadata) *openTransaction {
	if !m.state.IsOpen() {
		s.untrack(d)
		return nil
	}

	o := s.open[d]
	if o == nil {
		o = &openTransaction{digest: d}
		o.timer = coord.NewTimer(func(time.Duration) { s.process(o) })
		s.open[d] = o
		s.memory.stored.add(openBytes)
	}
	o.ending = m.state.isEnding()
	o.timeout = m.timeout
	o.started = m.started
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
	// node's clock. So the wait is limited to the whole timeout.
	timeoutMs := int64(o.timeout)
	leftMs := o.started + timeoutMs - s.coordinator.EarliestTime()
	leftMs = min(max(leftMs, 0), timeoutMs)
	s.SetTimerNoLater(&o.timer, s.coordinator.Now()+time.Duration(leftMs)*time.Millisecond)
}

// process takes the next step of a transaction that has timed out or is ending.
func (s *shard) process(o *openTransaction) {
	t := s.ids[o.digest]
	switch {
	case o.marking != nil && !o.marking.isDone():
		s.resendMarkers(o)
	case t != nil:
		s.advance(t, o)
	default:
		s.postpone(&s.backlog.evicted, o)
	}
}

// advance takes those steps of process that need the id in memory.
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

// postpone adds a transaction to a queue of the backlog.
func (s *shard) postpone(queue *[]*openTransaction, o *openTransaction) {
	if !o.queued {
		o.queued = true
		*queue = append(*queue, o)
	}
	s.later(s.processBacklog)
}

// processBacklog advances the next transaction of the backlog, and then schedules itself again.
func (s *shard) processBacklog() {
	b := &s.backlog
	queue := &b.evicted
	if len(*queue) == 0 && !s.memory.markers.isFull() {
		queue = &b.unmarked
	}
	if b.working || len(*queue) == 0 {
		return
	}

	o := (*queue)[0]
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	o.queued = false
	if s.open[o.digest] != o { // The transaction has ended while it was queued.
		s.later(s.processBacklog)
		return
	}

	b.working = true
	s.lookUp(o.digest, func(t *transaction, err error) {
		b.working = false
		switch {
		case s.unloaded:
			return
		case s.open[o.digest] != o:
			// The transaction has ended during the read.
		case err != nil:
			s.SetTimer(&o.timer, s.coordinator.Now()+markerBackoff.Max)
		default:
			s.advance(t, o)
		}
		s.later(s.processBacklog)
	})
}
