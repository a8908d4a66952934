package registry

import (
	"bytes"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// held has the records from the first one of an open transaction on. A tool may have copied the
// topic in transactions, and records count in the order of their offsets, as for compaction.
type held struct {
	records []heldRecord
	bytes   int
	open    map[int64]*transaction // by producer
}

type transaction struct{ open, aborted bool }

type heldRecord struct {
	catalog.Record
	offset int64
	in     *transaction
}

// size estimates the record's memory, in bytes.
func (r heldRecord) size() int { return 64 + len(r.Key) + len(r.Value) }

// tooLarge reports whether replaying has stopped. usable tells each client.
func (s *state) tooLarge() bool { return max(s.catalog.Bytes(), s.held.bytes) > catalog.MaxLoaded }

func (s *state) hold(in *transaction, offset int64, key, value []byte) {
	if !s.tooLarge() {
		r := heldRecord{catalog.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)}, offset, in}
		s.held.records, s.held.bytes = append(s.held.records, r), s.held.bytes+r.size()
	}
}

// Replay implements coord.State.
func (s *state) Replay(offset int64, key, value []byte) error {
	if len(s.held.records) == 0 && !s.tooLarge() {
		return s.catalog.Apply(offset, catalog.Record{Key: key, Value: value})
	}
	s.hold(&transaction{}, offset, key, value)
	return nil
}

// ReplayPending implements coord.Transactional.
func (s *state) ReplayPending(producer, offset int64, key, value []byte) error {
	if s.held.open == nil {
		s.held.open = map[int64]*transaction{}
	}
	if s.held.open[producer] == nil {
		s.held.open[producer] = &transaction{open: true}
	}
	s.hold(s.held.open[producer], offset, key, value)
	return nil
}

// ReplayMarker implements coord.Transactional.
func (s *state) ReplayMarker(m record.Marker) {
	h := &s.held
	if t := h.open[m.ProducerID]; t != nil {
		*t = transaction{aborted: !m.Commit}
		delete(h.open, m.ProducerID)
	}
	for len(h.records) > 0 && !h.records[0].in.open && !s.tooLarge() {
		r := h.records[0]
		h.records[0] = heldRecord{}
		h.records, h.bytes = h.records[1:], h.bytes-r.size()
		if !r.in.aborted {
			_ = s.catalog.Apply(r.offset, r.Record) // registries skip a record that they can't read
		}
	}
}
