package registry

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// maxWaiting bounds the writes that wait for their turn. Further writes fail with a retriable error.
	maxWaiting = 1024
	// maxUnfinished is how many records of Catalog.Unfinished one batch has.
	maxUnfinished = 5000
)

var errBatchTooLarge = refuse(notPermitted, "the change is too large for one write: delete the versions one by one")

// decision is the outcome of a request that may change the catalog.
type decision struct {
	result  any              // becomes the answer once the records are committed
	records []catalog.Record // are written as one batch
}

// change decides a request from the catalog, which it only reads.
type change func(*catalog.Catalog) (decision, error)

// noChange returns the change that has a result, and writes nothing.
func noChange(result any) change {
	return func(*catalog.Catalog) (decision, error) { return decision{result: result}, nil }
}

// write is a change that waits for its turn.
type write struct {
	decide change
	done   func(result any, err error)
}

// state is the leader's coord.State. The catalog has committed records only, so a write is decided
// only after the one before it is committed. The shard's lock guards all fields but fingerprints.
type state struct {
	shard        *coord.Shard
	log          func(partition int32) (coord.Log, bool)
	catalog      *catalog.Catalog
	end          int64 // the offset after the catalog's last record
	writing      bool  // a batch is on its way into the log
	waiting      []write
	held         heldRecords
	fingerprints fingerprints
}

// Loaded implements coord.State. It completes the deletions that another registry has left
// unfinished.
func (s *state) Loaded(end int64) {
	s.end = end
	if s.checkUsable() != nil {
		return
	}
	for records := range slices.Chunk(s.catalog.Unfinished(), maxUnfinished) {
		s.waiting = append(s.waiting, write{
			decide: func(*catalog.Catalog) (decision, error) { return decision{records: records}, nil },
			done:   func(any, error) {}, // After a failure, the next leader tries again.
		})
	}
	s.advance()
}

// Unloaded implements coord.State.
func (s *state) Unloaded() {
	for _, w := range s.waiting {
		s.reply(w.done, nil, coord.ErrNotCoordinator)
	}
	s.waiting = nil
}

// reply calls done after the shard's lock has been released.
func (s *state) reply(done func(any, error), result any, err error) {
	s.shard.Reply(func() { done(result, err) })
}

// checkUsable returns a *Refusal if the catalog can't be trusted to hold what the topic means.
func (s *state) checkUsable() error {
	switch {
	case s.tooLarge():
		return Unusable("in the topic _schemas, %v: import those that you need into an empty registry",
			catalog.ErrTooLarge)
	case len(s.held.open) > 0:
		return Unusable("the topic _schemas has an open transaction: " +
			"try again when it has ended, or see chronik txn list")
	case s.catalog.Misplaced:
		return Unusable("the topic _schemas has records of Redpanda that are not at their offsets: " +
			"import the schemas into an empty registry instead")
	}
	return nil
}

// checkCurrent returns an error unless the state can answer requests. If a client has written to
// the topic while it was not the registry's, the topic is loaded again.
func (s *state) checkCurrent() error {
	if log, ok := s.log(0); ok && !s.writing {
		if _, end := log.Bounds(); end > s.end {
			s.shard.Reload()
			return coord.ErrLoading
		}
	}
	return s.checkUsable()
}

// enqueue adds a write to those that wait, unless there are too many.
func (s *state) enqueue(w write) {
	if len(s.waiting) >= maxWaiting {
		s.reply(w.done, nil, coord.ErrNotAvailable)
		return
	}
	s.waiting = append(s.waiting, w)
	s.advance()
}

// advance decides the writes that wait, until one of them has records to be committed.
func (s *state) advance() {
	for !s.writing && len(s.waiting) > 0 {
		w := s.waiting[0]
		s.waiting = slices.Delete(s.waiting, 0, 1)
		d, err := w.decide(s.catalog)
		switch {
		case err != nil:
			s.reply(w.done, nil, err)
		case len(d.records) == 0:
			s.reply(w.done, d.result, nil)
		default:
			s.commit(d, w.done)
		}
	}
}

// commit appends the records of a decision to the topic. When they are committed, it applies them,
// replies, and goes on with the next write.
func (s *state) commit(d decision, done func(any, error)) {
	batch := make([]coord.Record, len(d.records))
	for i, r := range d.records {
		batch[i] = coord.Record(r)
	}
	appended := func(base int64, err error) {
		s.writing = false
		if err != nil {
			s.reply(done, nil, coord.ClientError(err, errBatchTooLarge))
			s.advance()
			return
		}
		if !s.apply(base, d.records) {
			s.reply(done, nil, coord.ErrLoading)
			s.shard.Reload()
			return
		}
		s.reply(done, d.result, nil)
		s.advance()
	}
	unloaded := func(error) { s.reply(done, nil, coord.ErrNotCoordinator) }
	s.writing = true
	s.shard.Append(batch, appended, unloaded)
}

// apply applies committed records, the first of which has the offset base. It returns false if the
// catalog no longer agrees with the topic, and must be loaded again.
func (s *state) apply(base int64, records []catalog.Record) bool {
	if base != s.end {
		return false
	}
	for _, r := range records {
		if err := s.catalog.Apply(s.end, r); err != nil {
			return false
		}
		s.end++
	}
	return true
}
