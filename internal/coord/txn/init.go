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
	maxTimeoutMs := min(c.cfg.Settings.MaxTimeout.Milliseconds(), math.MaxInt32)
	if req.TimeoutMs <= 0 || int64(req.TimeoutMs) > maxTimeoutMs {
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

// init handles an InitRequest that has reached the head of the id's queue. If a transaction is ongoing, init aborts it
// and queues the request again. secondPass is set when the request runs for the second time.
func (s *shard) init(t *transaction, req *InitRequest, secondPass bool, done func(identity, error)) {
	now := s.coordinator.WallTime()
	next, retry, err := t.afterInit(req, now)
	answer := func(err error) { done(identity{next.producer, next.epoch}, err) }
	if secondPass && t.state == Ongoing {
		err = ErrNotAvailable // The abort could not be written.
	}
	if err != nil || retry {
		s.Reply(func() { answer(err) })
		return
	}
	if t.state != Ongoing {
		s.write(t, next, answer)
		return
	}

	// The transaction is aborted first. If another producer began it, that producer is fenced.
	sameProducer := req.ProducerID >= 0
	if !sameProducer && req.Aborting != nil {
		req.Aborting()
	}
	s.write(t, t.aborted(sameProducer, now), func(error) {})
	s.requeue(t, &request{
		run:  func() { s.init(t, req, true, done) },
		fail: func(err error) { done(identity{}, err) },
	})
}

// afterInit returns the metadata after an InitRequest. retry means that the request is a duplicate and
// the metadata is unchanged.
func (m *txnMetadata) afterInit(req *InitRequest, now int64) (next txnMetadata, retry bool, err error) {
	next = *m
	next.state = Empty
	next.partitions = nil
	next.timeout = req.TimeoutMs
	next.updated = now
	next.previousEpoch = -1

	if m.epoch < 0 { // The transactional id is new.
		next.producer = req.NewProducerID
		next.epoch = 0
		return next, false, nil
	}

	// A producer may resume (KIP-360) with its current epoch, or with the one before the last bump.
	if req.ProducerID >= 0 {
		sameProducer := req.ProducerID == m.producer
		rotated := req.ProducerID == m.previousProducer && m.epoch == 0
		hasPreviousEpoch := m.state != Ongoing && req.Epoch == m.previousEpoch && (sameProducer || rotated)
		hasCurrentEpoch := sameProducer && req.Epoch == m.epoch
		if hasPreviousEpoch && m.epoch <= maxEpoch {
			return *m, true, nil
		}
		if !hasPreviousEpoch && !hasCurrentEpoch {
			return next, false, ErrFenced
		}
		next.previousEpoch = req.Epoch
	}

	if m.epoch >= maxEpoch {
		return next.rotated(req.NewProducerID, now), false, nil
	}
	next.epoch++
	return next, false, nil
}
