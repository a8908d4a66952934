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
			s.enqueue(t, &request{run: func() { s.end(t, &req, done) }, fail: fail, anytime: true})
		})
	})
}

func (s *shard) end(t *transaction, req *EndRequest, done func(identity, error)) {
	next, repeated, err := t.endedBy(req, s.coordinator.WallTime())
	if errors.Is(err, ErrConcurrent) { // The request must wait for the previous transaction to complete.
		t.queue = append([]*request{{
			run: func() { s.end(t, req, done) }, fail: func(err error) { done(identity{}, err) }, until: s.coordinator.Now() + holdTime,
		}}, t.queue...)
		return
	}
	answer := func(err error) { done(next.identity(), err) }
	if err != nil || repeated {
		s.Reply(func() { answer(err) })
		return
	}
	s.write(t, next, answer)
}

// endedBy returns the metadata after an EndRequest. repeated means that the request is a retry and the
// metadata is unchanged. The error is ErrConcurrent if the request must wait for the previous
// transaction to complete.
func (f *txnMetadata) endedBy(req *EndRequest, now int64) (next txnMetadata, repeated bool, err error) {
	if f.state.ends() && f.next >= 0 && req.ProducerID == f.next {
		return *f, false, ErrConcurrent // The producer has its new id already, and the metadata does not.
	}
	if req.Raises && f.epoch >= 0 && f.state != Ongoing && f.state != Empty && f.follows(req.ProducerID, req.Epoch) {
		switch {
		case f.committed() != req.Commit:
			return *f, false, ErrState
		case f.epoch <= lastEpoch:
			return *f, true, nil
		case f.state.ends():
			return *f, false, ErrConcurrent
		case req.NewProducerID < 0:
			return *f, false, ErrNeedsProducerID
		}
		return f.rotated(req.NewProducerID, now), false, nil // The timeout of the transaction has used up the epochs.
	}
	if err := f.checkProducer(req.ProducerID, req.Epoch); err != nil {
		return *f, false, err
	}
	if f.state != Ongoing {
		switch {
		case !req.Raises && f.state != Empty && f.committed() == req.Commit:
			return *f, true, nil
		case !req.Raises || req.Commit:
			return *f, false, ErrState
		case f.state.ends():
			return *f, false, ErrConcurrent
		}
	}
	epoch, before := f.epoch, f.before
	if req.Raises {
		epoch, before = f.epoch+1, f.epoch
	}
	next = f.ending(req.Commit, epoch, before, now)
	if f.state != Ongoing {
		next.partitions, next.origin = nil, origin{f.epoch, onlyOfEpoch}
	} else if req.Raises && f.origin.after == firstOfEpoch {
		next.origin.after = onlyOfEpoch
	}
	if req.Raises && f.epoch >= lastEpoch {
		if req.NewProducerID < 0 {
			return *f, false, ErrNeedsProducerID
		}
		next.next = req.NewProducerID
	}
	return next, false, nil
}

// follows reports whether the current producer id and epoch resulted from ending a transaction that had the given
// producer id and epoch.
func (f *txnMetadata) follows(producer int64, epoch int16) bool {
	return epoch == f.before && (producer == f.producer && epoch == f.epoch-1 || producer == f.previous && f.epoch == 0)
}
