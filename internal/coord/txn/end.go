package txn

import "errors"

// EndRequest asks to end a producer's transaction (EndTxn).
type EndRequest struct {
	ID         string
	ProducerID int64
	Epoch      int16
	Commit     bool
	// Raises requests an epoch bump at the end of the transaction (transaction version 2, KIP-890).
	// The producer may then abort even without an ongoing transaction, to fence its own delayed
	// requests.
	Raises bool
	// NewProducerID is an unused producer id, or -1. If End needs one and has none, it fails with
	// ErrNeedsProducerID.
	NewProducerID int64
}

// End commits or aborts a transaction. It responds with the producer's next id and epoch once the
// decision is in the log. The markers are written afterwards.
func (c *Coordinator) End(req EndRequest, done func(producer int64, epoch int16, err error)) {
	ask(c, req.ID, identify(done), func(s *shard, done func(identity, error)) {
		fail := func(err error) { done(identity{}, err) }
		s.find(req.ID, fail, func(t *transaction) {
			if t == nil {
				s.Reply(func() { fail(ErrUnknownProducer) })
				return
			}
			s.enqueue(t, &request{run: func() { s.end(t, &req, done) }, fail: fail, runsWhileEnding: true})
		})
	})
}

// end handles an EndRequest that has reached the head of the id's queue.
func (s *shard) end(t *transaction, req *EndRequest, done func(identity, error)) {
	next, repeated, err := t.afterEnd(req, s.coordinator.WallTime())
	if errors.Is(err, ErrConcurrent) {
		// The request must wait for the previous transaction to complete.
		s.requeue(t, &request{
			run:  func() { s.end(t, req, done) },
			fail: func(err error) { done(identity{}, err) },
		})
		return
	}

	answer := func(err error) { done(next.identity(), err) }
	if err != nil || repeated {
		s.Reply(func() { answer(err) })
		return
	}
	s.write(t, next, answer)
}

// afterEnd returns the metadata after an EndRequest. repeated means that the request is a retry and the
// metadata is unchanged. The error is ErrConcurrent if the request must wait for the previous
// transaction to complete.
func (m *txnMetadata) afterEnd(req *EndRequest, now int64) (next txnMetadata, repeated bool, err error) {
	if m.state.isEnding() && m.nextProducer >= 0 && req.ProducerID == m.nextProducer {
		return *m, false, ErrConcurrent // The producer has its new id already, and the metadata does not.
	}

	decided := m.state != Ongoing && m.state != Empty
	if req.Raises && m.epoch >= 0 && decided && m.follows(req.ProducerID, req.Epoch) {
		return m.afterEndWithPreviousEpoch(req, now)
	}
	if err := m.checkProducer(req.ProducerID, req.Epoch); err != nil {
		return *m, false, err
	}

	// Without an ongoing transaction, two requests are valid: the retry of a request that has not bumped the epoch,
	// and an abort that bumps it (see EndRequest.Raises).
	if m.state != Ongoing {
		switch {
		case !req.Raises && decided && m.committed() == req.Commit:
			return *m, true, nil
		case !req.Raises || req.Commit:
			return *m, false, ErrState
		case m.state.isEnding():
			return *m, false, ErrConcurrent
		}
	}

	epoch := m.epoch
	previousEpoch := m.previousEpoch
	if req.Raises {
		epoch = m.epoch + 1
		previousEpoch = m.epoch
	}
	next = m.ending(req.Commit, epoch, previousEpoch, now)

	if m.state != Ongoing {
		next.partitions = nil
		next.origin = origin{epoch: m.epoch, after: onlyOfEpoch}
	} else if req.Raises && m.origin.after == firstOfEpoch {
		next.origin.after = onlyOfEpoch
	}

	if req.Raises && m.epoch >= maxEpoch {
		if req.NewProducerID < 0 {
			return *m, false, ErrNeedsProducerID
		}
		next.nextProducer = req.NewProducerID
	}
	return next, false, nil
}

// afterEndWithPreviousEpoch is afterEnd for a producer that does not know yet that the end of its transaction has
// bumped the epoch. It is retrying its request, or its transaction has timed out.
func (m *txnMetadata) afterEndWithPreviousEpoch(req *EndRequest, now int64) (next txnMetadata, repeated bool, err error) {
	if m.committed() != req.Commit {
		return *m, false, ErrState
	}
	if m.epoch <= maxEpoch {
		return *m, true, nil
	}

	// The bump has exhausted the epochs, so the producer needs another producer id.
	if m.state.isEnding() {
		return *m, false, ErrConcurrent
	}
	if req.NewProducerID < 0 {
		return *m, false, ErrNeedsProducerID
	}
	return m.rotated(req.NewProducerID, now), false, nil
}

// follows reports whether the current producer id and epoch resulted from ending a transaction that had the given
// producer id and epoch.
func (m *txnMetadata) follows(producer int64, epoch int16) bool {
	bumped := producer == m.producer && epoch == m.epoch-1
	rotated := producer == m.previousProducer && m.epoch == 0
	return epoch == m.previousEpoch && (bumped || rotated)
}
