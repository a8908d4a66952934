package coord

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// A network-partitioned node does not learn immediately that another node has become the coordinator.
// Its state is then stale, so responses such as "already done", "fenced" or "unknown" may be wrong.
// Requests therefore reach a State only through Ask, which holds each response until a quorum has
// confirmed this node's leadership after the request arrived:
//
//   - A committed write of the shard is such a confirmation. So a response to a request that has written
//     something needs no further wait.
//   - Any other response waits for a leadership check, which is a round of messages to the other replicas
//     (Log.Barrier) and writes nothing. All waiting responses of a partition share the next check.

// confirmations tracks quorum confirmations of this node's leadership of a partition. The atomic
// fields may be read without the shard's lock, which guards the rest.
type confirmations struct {
	begun    uint64        // how many writes and leadership checks have begun; this count numbers them
	last     atomic.Uint64 // the number of the latest write or check that a quorum has confirmed
	lastAt   atomic.Int64  // when that write or check began, on the runtime's clock, in ns
	waiting  []func(error) // responses that wait for the next leadership check
	checking bool          // a leadership check is in flight
}

// begin numbers a write or a leadership check that is starting. The caller calls confirm if a quorum confirms it.
func (s *Shard) begin() (confirm func()) {
	c := &s.run.confirmed
	c.begun++
	number := c.begun
	beganAt := s.runtime.Now()

	return func() {
		if number > c.last.Load() {
			c.lastAt.Store(int64(beganAt))
			c.last.Store(number)
		}
	}
}

// recently reports whether a quorum has confirmed a write or leadership check that began less than age ago.
func (c *confirmations) recently(now, age time.Duration) bool {
	return age > 0 && c.last.Load() > 0 && now-time.Duration(c.lastAt.Load()) < age
}

// Ask passes a request to the State that owns id. handle is called with the shard's lock held. It must call the
// callback that it is given exactly once, at any time, with or without the lock.
//
// The caller's done is called without the lock. It gets ErrNotCoordinator or ErrLoading if this node has no loaded
// State for id, and ErrNotCoordinator or ErrNotAvailable if no quorum confirms this node's leadership.
func Ask[T any](r *Runtime, id string, done func(T, error), handle func(st State, done func(T, error))) {
	AskRecent(r, id, 0, done, handle)
}

// AskRecent is like Ask, but a successful response may be stale by up to age. This avoids most quorum
// round trips on an idle partition.
func AskRecent[T any](r *Runtime, id string, age time.Duration, done func(T, error), handle func(st State, done func(T, error))) {
	n := r.cfg.Partitions()
	if n <= 0 {
		var none T
		done(none, ErrNotCoordinator)
		return
	}
	askShard(r.shard(r.PartitionOf(id, n)), age, done, handle)
}

// AskPartition is Ask for the State of a partition.
func AskPartition[T any](r *Runtime, partition int32, done func(T, error), handle func(st State, done func(T, error))) {
	askShard(r.shard(partition), 0, done, handle)
}

// AskPartitionRecent is AskRecent for the State of a partition.
func AskPartitionRecent[T any](r *Runtime, partition int32, age time.Duration, done func(T, error), handle func(st State, done func(T, error))) {
	askShard(r.shard(partition), age, done, handle)
}

func askShard[T any](s *Shard, age time.Duration, done func(T, error), handle func(State, func(T, error))) {
	var none T
	if s == nil {
		done(none, ErrNotCoordinator)
		return
	}

	s.do(func() {
		if err := s.ready(); err != nil {
			s.Reply(func() { done(none, err) })
			return
		}
		handle(s.run.state, confirmed(s, age, done))
	})
}

// AskAll calls each with every loaded State, in partition order and with that shard's lock held. It then calls done
// without a lock. done gets nil if quorums have confirmed that the States were up to date after AskAll was called,
// ErrLoading if some States are not loaded yet, and ErrNotAvailable without a quorum.
func (r *Runtime) AskAll(each func(State), done func(error)) {
	r.Observe()
	shards := r.all()

	var mu sync.Mutex // guards pending and firstErr
	var firstErr error
	pending := len(shards) + 1 // the shards, and this function
	ended := func(_ struct{}, err error) {
		mu.Lock()
		if errors.Is(err, ErrNotCoordinator) {
			err = ErrNotAvailable // Another node may coordinate the partition's ids by now.
		}
		if firstErr == nil {
			firstErr = err
		}
		pending--
		isLast := pending == 0
		result := firstErr
		mu.Unlock()

		if isLast {
			done(result)
		}
	}

	for _, s := range shards {
		s.do(func() {
			err := s.ready()
			if err != nil {
				if errors.Is(err, ErrNotCoordinator) {
					err = nil // The partitions that this node does not lead are not part of the result.
				}
				s.Reply(func() { ended(struct{}{}, err) })
				return
			}

			answer := confirmed(s, 0, ended)
			each(s.run.state)
			s.Reply(func() { answer(struct{}{}, nil) })
		})
	}
	ended(struct{}{}, nil)
}

// confirmed returns the response callback for a request that has just arrived. The callback calls done
// once a quorum has confirmed this node's leadership.
func confirmed[T any](s *Shard, age time.Duration, done func(T, error)) func(T, error) {
	run := s.run
	c := &run.confirmed
	begunAtArrival := c.begun

	return func(v T, err error) {
		// These errors only make the client retry. They reveal no state, and so need no confirmation.
		retriable := errors.Is(err, ErrNotCoordinator) || errors.Is(err, ErrLoading) || errors.Is(err, ErrNotAvailable)
		confirmedSinceArrival := c.last.Load() > begunAtArrival
		if retriable || confirmedSinceArrival || (err == nil && c.recently(s.runtime.Now(), age)) {
			done(v, err)
			return
		}

		s.post(func() {
			s.awaitConfirmation(run, func(checkErr error) {
				if checkErr != nil {
					var none T
					v = none
					err = checkErr
				}
				done(v, err)
			})
		})
	}
}

// awaitConfirmation calls answer, without the lock, once a quorum has confirmed that this node is still the coordinator
// in the given run. If there is no such confirmation, answer gets the reason.
func (s *Shard) awaitConfirmation(run *run, answer func(error)) {
	if s.run != run {
		s.Reply(func() { answer(ErrNotCoordinator) })
		return
	}

	run.confirmed.waiting = append(run.confirmed.waiting, answer)
	if !run.confirmed.checking {
		s.checkQuorum()
	}
}

// checkQuorum starts one leadership check for all pending responses.
func (s *Shard) checkQuorum() {
	c := &s.run.confirmed
	covered := c.waiting // Responses that arrive from now on wait for the next check.
	c.waiting = nil
	c.checking = true
	confirm := s.begin()

	answer := func(responses []func(error), err error) {
		for _, respond := range responses {
			s.Reply(func() { respond(err) })
		}
	}
	checked := func(err error) {
		c.checking = false
		if err == nil {
			confirm()
		} else {
			err = ClientError(err, ErrNotAvailable)
		}

		answer(covered, err)
		if len(c.waiting) > 0 {
			s.checkQuorum()
		}
	}
	dropped := func() {
		answer(covered, ErrNotCoordinator)
		answer(c.waiting, ErrNotCoordinator)
		c.waiting = nil
	}
	s.Barrier(checked, dropped)
}
