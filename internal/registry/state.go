package registry

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// maxWaiting bounds the writes that wait for their turn. Further ones are tried again.
	maxWaiting = 1024
	// maxUnfinished is how many records of Catalog.Unfinished one batch has.
	maxUnfinished = 5000
)

var (
	errChanged = errors.New("the subject keeps changing")
	errBatch   = refuse(notPermitted, "the change is too large for one write: delete the versions one by one")
)

// state is the leader's coord.State. The catalog has committed records only.
type state struct {
	shard   *coord.Shard
	log     func(partition int32) (coord.Log, bool)
	catalog *catalog.Catalog
	end     int64 // the offset after the catalog's last record
	writing bool
	waiting []write
	prints  prints
	held    held
}

// change decides a request: it returns the result, and the records that must be committed first.
type change func(*catalog.Catalog) (result any, records []catalog.Record, err error)

type write struct {
	decide change
	done   func(any, error)
}

// Loaded implements coord.State.
func (s *state) Loaded(end int64) {
	if s.end = end; s.usable() != nil {
		return
	}
	for records := range slices.Chunk(s.catalog.Unfinished(), maxUnfinished) {
		s.waiting = append(s.waiting, write{
			func(*catalog.Catalog) (any, []catalog.Record, error) { return nil, records, nil },
			func(any, error) {}, // the next leader tries again
		})
	}
	s.next()
}

// Unloaded implements coord.State.
func (s *state) Unloaded() {
	for _, w := range s.waiting {
		s.reply(w.done, nil, coord.ErrNotCoordinator)
	}
	s.waiting = nil
}

func (s *state) reply(done func(any, error), result any, err error) {
	s.shard.Reply(func() { done(result, err) })
}

func (s *state) usable() error {
	switch {
	case s.tooLarge():
		return Unusable("in the topic _schemas, %v: import those that you need into an empty registry", catalog.ErrTooLarge)
	case len(s.held.open) > 0:
		return Unusable("the topic _schemas has an open transaction: try again when it has ended, or see chronik txn list")
	case s.catalog.Misplaced:
		return Unusable("the topic _schemas has records of Redpanda that are not at their offsets: import the schemas into an empty registry instead")
	}
	return nil
}

// current is usable, and also loads the topic again if it has records that a client has written
// while it was not the registry's.
func (s *state) current() error {
	if log, ok := s.log(0); ok && !s.writing {
		if _, end := log.Bounds(); end > s.end {
			s.shard.Reload()
			return coord.ErrLoading
		}
	}
	return s.usable()
}

// next decides the writes that wait, until one of them has records.
func (s *state) next() {
	for !s.writing && len(s.waiting) > 0 {
		w := s.waiting[0]
		s.waiting = slices.Delete(s.waiting, 0, 1)
		if result, records, err := w.decide(s.catalog); err != nil || len(records) == 0 {
			s.reply(w.done, result, err)
		} else {
			s.append(records, func(_ any, err error) { w.done(result, err) })
		}
	}
}

func (s *state) append(records []catalog.Record, done func(any, error)) {
	batch := make([]coord.Record, len(records))
	for i, r := range records {
		batch[i] = coord.Record(r)
	}
	s.writing = true
	s.shard.Append(batch, func(base int64, err error) {
		if s.writing = false; err != nil {
			s.reply(done, nil, coord.ClientError(err, errBatch))
			s.next()
			return
		}
		for i, r := range records {
			if base+int64(i) != s.end || s.catalog.Apply(s.end, r) != nil {
				s.reply(done, nil, coord.ErrLoading)
				s.shard.Reload()
				return
			}
			s.end++
		}
		s.reply(done, nil, nil)
		s.next()
	}, func(error) { s.reply(done, nil, coord.ErrNotCoordinator) })
}

// leader is how one request uses the state. The functions that it takes run under the shard's lock.
type leader struct {
	r     *Registry
	ctx   context.Context
	wrote atomic.Bool
}

// peek looks at the state without asking a quorum. No answer may rest on that alone.
func (l *leader) peek(f func(*state)) error {
	err := coord.ErrLoading
	l.r.runtime.EachServing(func(st coord.State) {
		if err = st.(*state).current(); err == nil {
			f(st.(*state))
		}
	})
	return err
}

func (l *leader) ask(handle func(s *state, done func(any, error))) (any, error) {
	type outcome struct {
		result any
		err    error
	}
	answered := make(chan outcome, 1)
	coord.AskPartition(l.r.runtime, 0, func(result any, err error) { answered <- outcome{result, err} }, func(st coord.State, done func(any, error)) {
		s := st.(*state)
		if err := s.current(); err != nil {
			s.reply(done, nil, err)
			return
		}
		handle(s, done)
	})
	o, err := clock.Recv(l.r.cfg.Clock, l.ctx, answered)
	if err != nil {
		return nil, err
	}
	return o.result, o.err
}

// read returns the result of f once a quorum has confirmed it.
func (l *leader) read(f func(*catalog.Catalog) (any, error)) (any, error) {
	return l.ask(func(s *state, done func(any, error)) {
		result, err := f(s.catalog)
		s.reply(done, result, err)
	})
}

// write calls decide when all earlier writes are committed, and returns when its own is.
func (l *leader) write(decide change) (any, error) {
	return l.ask(func(s *state, done func(any, error)) {
		if len(s.waiting) >= maxWaiting {
			s.reply(done, nil, coord.ErrNotAvailable)
			return
		}
		s.waiting = append(s.waiting, write{func(all *catalog.Catalog) (any, []catalog.Record, error) {
			if l.ctx.Err() != nil {
				return nil, nil, coord.ErrNotAvailable
			}
			result, records, err := decide(all)
			l.wrote.Store(err == nil && len(records) > 0)
			return result, records, err
		}, done})
		s.next()
	})
}

// room refuses a record that would take the catalog beyond its limit. Deletions need no room.
func room(all *catalog.Catalog, r catalog.Record) error {
	if all.Bytes()+len(r.Key)+len(r.Value) > catalog.MaxBytes {
		return refuse(notPermitted, "the registry holds at most %d MiB: delete versions for good that no record needs", catalog.MaxBytes>>20)
	}
	return nil
}
