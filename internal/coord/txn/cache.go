package txn

import (
	"container/list"
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// cache has the transactional ids of a shard that are in memory. An id is busy while something refers to it: a request,
// or a write in flight. Otherwise it is idle. An idle id may be evicted, because its latest record has its whole state.
type cache struct {
	ids  map[digest]*transaction
	idle list.List // of *transaction, the least recently used first
	// reading has the callbacks that wait for an id to be read back, in the order in which they came.
	reading map[digest][]func(*transaction, error)
	// evictedEnd is above the offset of the latest record of every id that is not in memory.
	evictedEnd int64
	evicting   bool // a call of evict is pending
}

// isBusy reports whether the id must stay in memory.
func (t *transaction) isBusy() bool { return t.writing || t.unsaved || len(t.queue) > 0 }

var errSameDigest = fmt.Errorf("%w: another transactional id has the same hash; choose a different id", ErrNotAvailable)

// find calls then with a client's transactional id, or with nil if there is no such id. It does so at once unless the id
// must be read back. If that fails, it answers the request through fail.
func (s *shard) find(id string, fail func(error), then func(*transaction)) {
	d := digestOf(id)
	if s.isEvicted(d) {
		if err := s.admitBusy(id); err != nil {
			s.Reply(func() { fail(err) })
			return
		}
	}

	s.lookUp(d, func(t *transaction, err error) {
		if t != nil && t.id != id {
			s.log.Warn("a transactional id is rejected, because another one has the same hash", "id", id, "other", t.id)
			err = errSameDigest
		}
		if err != nil {
			s.Reply(func() { fail(err) })
			return
		}
		then(t)
	})
}

// isEvicted reports whether the log has an id that is not in memory.
func (s *shard) isEvicted(d digest) bool {
	if s.ids[d] != nil {
		return false
	}
	_, stored := s.index.offsetOf(d)
	return stored
}

// lookUp is find for a digest. The id stays in memory until then returns, and afterwards only while it is busy.
func (s *shard) lookUp(d digest, then func(*transaction, error)) {
	waiting := s.reading[d]
	switch {
	case len(waiting) >= maxQueue:
		then(nil, ErrConcurrent)
	case len(waiting) > 0:
		s.reading[d] = append(waiting, then)
	case s.isEvicted(d):
		s.reading[d] = append(waiting, then)
		s.readBack(d)
	default:
		t := s.ids[d]
		then(t, nil)
		if t != nil {
			s.release(t)
		}
	}
}

// readBack reads the latest record of an evicted id, and serves the callbacks that wait for it.
func (s *shard) readBack(d digest) {
	offset, _ := s.index.offsetOf(d)
	var found *storedID
	s.Read(coord.Read{
		Offset: offset, MaxBytes: 1,
		Each: func(at int64, key, value []byte) bool {
			if at == offset {
				found = s.parseLatest(at, key, value)
			}
			return false
		},
		Then:    func(_ int64, err error) { s.readBackEnded(d, offset, found, err) },
		Dropped: func() { s.failReaders(d, ErrNotCoordinator) },
	})
}

// readBackEnded handles the outcome of reading an id's record at an offset. found is nil if the record was not there.
func (s *shard) readBackEnded(d digest, offset int64, found *storedID, err error) {
	latest, _ := s.index.offsetOf(d)
	var outOfRange *partition.OffsetOutOfRangeError
	switch {
	case !s.isEvicted(d) || latest != offset:
		// A scan has brought the id into memory meanwhile, and may have changed it.
	case found != nil && found.digest == d:
		s.adopt(found)
	case err == nil || errors.As(err, &outOfRange):
		s.log.Warn("loading a coordinator's partition again: the record of a transactional id was deleted", "offset", offset)
		s.failReaders(d, ErrLoading)
		s.Reload()
		return
	default:
		s.readFailed(offset, err)
		s.failReaders(d, coord.ClientError(err, ErrNotAvailable))
		return
	}

	waiting := s.reading[d]
	delete(s.reading, d)
	for _, then := range waiting {
		s.lookUp(d, then)
	}
}

func (s *shard) failReaders(d digest, err error) {
	waiting := s.reading[d]
	delete(s.reading, d)
	for _, then := range waiting {
		then(nil, err)
	}
}

// readFailed logs an error of the log, at most once a minute on a node.
func (s *shard) readFailed(offset int64, err error) {
	due := s.coordinator.readFailures.Add(s.coordinator.Now())
	if due {
		s.log.Warn("the record of a transactional id can't be read; clients are told to try again", "offset", offset, "error", err)
	}
}

// adopt returns a stored id from memory, where it puts the id if necessary.
func (s *shard) adopt(stored *storedID) *transaction {
	t := s.ids[stored.digest]
	if t == nil {
		t = s.add(stored.id)
		t.txnMetadata = stored.txnMetadata
	}
	return t
}

// add puts an id into memory, without a producer. The caller must release it.
func (s *shard) add(id string) *transaction {
	t := &transaction{id: id, digest: digestOf(id), txnMetadata: newMetadata(-1)}
	t.holdTimer = coord.NewTimer(func(now time.Duration) { s.answerHeld(t, now) })
	t.saveTimer = coord.NewTimer(func(time.Duration) { s.saveAgain(t) })
	s.ids[t.digest] = t
	return t
}

// release is called after each use of an id. It counts the id as busy or idle, and forgets one that the log does not have.
func (s *shard) release(t *transaction) {
	if s.ids[t.digest] != t {
		return
	}

	s.uncharge(t)
	switch {
	case t.isBusy():
		t.charged = t.size()
		s.memory.busy.add(t.charged)
	case t.epoch < 0:
		s.drop(t)
	default:
		t.charged = t.size()
		t.idle = s.idle.PushBack(t)
		s.memory.idle.add(t.charged)
	}

	// The callers may still use this id or others, so evict runs after they have all returned.
	if !s.evicting && s.mustEvict() {
		s.evicting = true
		s.later(s.evict)
	}
}

// uncharge counts an id neither as busy nor as idle.
func (s *shard) uncharge(t *transaction) {
	if t.idle != nil {
		s.idle.Remove(t.idle)
		s.memory.idle.add(-t.charged)
	} else {
		s.memory.busy.add(-t.charged)
	}
	t.idle = nil
	t.charged = 0
}

func (s *shard) mustEvict() bool {
	return s.idle.Len() > 0 && (s.memory.idle.isFull() || len(s.ids) > s.coordinator.cfg.IDsPerShard)
}

// evict drops the least recently used idle ids until the rest fit.
func (s *shard) evict() {
	s.evicting = false
	for s.mustEvict() {
		s.drop(s.idle.Front().Value.(*transaction))
	}
}

// drop removes an id from memory.
func (s *shard) drop(t *transaction) {
	s.uncharge(t)
	s.StopTimer(&t.holdTimer)
	s.StopTimer(&t.saveTimer)
	delete(s.ids, t.digest)

	offset, _ := s.index.offsetOf(t.digest)
	s.evictedEnd = max(s.evictedEnd, offset+1)
}
