package txn

import "errors"

// EndRequest asks to end a producer's transaction (EndTxn).
type EndRequest struct {
	ID         string
	ProducerID int64
	Epoch      int16
	Commit     bool
	// Raises says that the producer gets a new epoch with the end (transaction version 2, KIP-890).
	// It may then abort although there is nothing to abort, to be sure that nothing of it comes
	// later.
	Raises bool
	// NewProducerID was never used. It is needed if the answer is ErrNeedsProducerID without it; -1
	// if there is none.
	NewProducerID int64
}

// End decides how a transaction ends. The answer comes once that is in the log, with the producer
// id and the epoch with which the producer goes on. The markers follow.
func (c *Coordinator) End(req EndRequest, done func(producer int64, epoch int16, err error)) {
	ask(c, req.ID, identify(done), func(s *shard, done func(identity, error)) {
		fail := func(err error) { done(identity{}, err) }
		t := s.ids[req.ID]
		if t == nil {
			s.Reply(func() { fail(ErrUnknownProducer) })
			return
		}
		s.enqueue(t, &request{run: func() { s.end(t, &req, done) }, fail: fail, anytime: true})
	})
}

func (s *shard) end(t *transaction, req *EndRequest, done func(identity, error)) {
	next, repeated, err := t.endedBy(req, s.coordinator.WallTime())
	if errors.Is(err, ErrConcurrent) { // It has to wait for the end of the transaction before.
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

// endedBy returns the facts after an EndRequest. repeated says that they are the present ones: the
// request has been carried out before. The error is ErrConcurrent if the request has to wait
// because the transaction before is still being completed.
func (f *facts) endedBy(req *EndRequest, now int64) (next facts, repeated bool, err error) {
	if f.state.ends() && f.next >= 0 && req.ProducerID == f.next {
		return *f, false, ErrConcurrent // The producer has its new id already, and the facts do not.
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

// follows reports whether the end of a transaction with this producer and epoch has led to the
// present ones.
func (f *facts) follows(producer int64, epoch int16) bool {
	return epoch == f.before && (producer == f.producer && epoch == f.epoch-1 || producer == f.previous && f.epoch == 0)
}
