package txn

import "math"

// InitRequest asks for a producer id and an epoch for a transactional id (InitProducerId).
type InitRequest struct {
	ID        string
	TimeoutMs int32
	// ProducerID and Epoch are the producer's current ones, if it wants to resume (KIP-360). They are -1 for a new
	// instance.
	ProducerID int64
	Epoch      int16
	// NewProducerID is an unused producer id. It is needed for a new transactional id, and when the
	// current producer id has exhausted its epochs.
	NewProducerID int64
	// Aborting, if not nil, is called when the request begins to abort the open transaction of another producer. It runs
	// under the shard's lock, and must not block.
	Aborting func()
}

// Init fences all earlier producers with the transactional id, aborts their open transaction, and
// returns a producer id and an epoch.
func (c *Coordinator) Init(req InitRequest, done func(producer int64, epoch int16, err error)) {
	if most := min(c.cfg.Settings.MaxTimeout.Milliseconds(), math.MaxInt32); req.TimeoutMs <= 0 || int64(req.TimeoutMs) > most {
		done(-1, -1, ErrTimeout)
		return
	}
	ask(c, req.ID, identify(done), func(s *shard, done func(identity, error)) {
		fail := func(err error) { done(identity{}, err) }
		s.find(req.ID, fail, func(t *transaction) {
			if t == nil {
				if err := s.admitNew(req.ID); err != nil {
					s.Reply(func() { fail(err) })
					return
				}
				t = s.add(req.ID)
			}
			s.enqueue(t, &request{run: func() { s.init(t, &req, false, done) }, fail: fail})
		})
	})
}

// init handles an InitRequest. fenced is set on the second pass, after the request has tried to abort the previous
// producer's transaction.
func (s *shard) init(t *transaction, req *InitRequest, fenced bool, done func(identity, error)) {
	now := s.coordinator.WallTime()
	next, retry, err := t.initiated(req, now)
	answer := func(err error) { done(identity{next.producer, next.epoch}, err) }
	if fenced && t.state == Ongoing {
		err = ErrNotAvailable // The abort could not be written.
	}
	switch {
	case err != nil || retry:
		s.Reply(func() { answer(err) })
	case t.state == Ongoing:
		// The transaction is aborted first. If another producer began it, that producer is fenced.
		if req.ProducerID < 0 && req.Aborting != nil {
			req.Aborting()
		}
		s.write(t, t.aborted(req.ProducerID >= 0, now), func(error) {})
		t.queue = append([]*request{{
			run:  func() { s.init(t, req, true, done) },
			fail: func(err error) { done(identity{}, err) }, until: s.coordinator.Now() + holdTime,
		}}, t.queue...)
	default:
		s.write(t, next, answer)
	}
}

// initiated returns the metadata after an InitRequest. retry means that the request is a duplicate and
// the metadata is unchanged.
func (f *txnMetadata) initiated(req *InitRequest, now int64) (next txnMetadata, retry bool, err error) {
	next = *f
	next.state, next.partitions, next.timeout, next.updated, next.before = Empty, nil, req.TimeoutMs, now, -1
	if f.epoch < 0 {
		next.producer, next.epoch = req.NewProducerID, 0
		return next, false, nil
	}
	if req.ProducerID >= 0 {
		repeated := f.state != Ongoing && req.Epoch == f.before && (req.ProducerID == f.producer || req.ProducerID == f.previous && f.epoch == 0)
		switch {
		case repeated && f.epoch <= lastEpoch:
			return *f, true, nil
		case repeated, req.ProducerID == f.producer && req.Epoch == f.epoch:
			next.before = req.Epoch
		default:
			return next, false, ErrFenced
		}
	}
	if f.epoch >= lastEpoch {
		return next.rotated(req.NewProducerID, now), false, nil
	}
	next.epoch++
	return next, false, nil
}
