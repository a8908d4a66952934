package registry

import (
	"bytes"

	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// heldRecords buffers all records from the start of an open transaction on. A tool may have copied the topic in
// transactions. Records must be applied in offset order, which compaction also uses, so the records after an open
// transaction wait for its end.
type heldRecords struct {
	records []heldRecord
	bytes   int
	open    map[int64]*transaction // by producer id
}

type transaction struct{ open, aborted bool }

type heldRecord struct {
	catalog.Record
	offset int64
	txn    *transaction // for a non-transactional record, a placeholder that counts as committed
}

// size estimates the record's memory, in bytes.
func (r heldRecord) size() int { return 64 + len(r.Key) + len(r.Value) }

// transactionOf returns a producer's open transaction, and begins one if it has none.
func (h *heldRecords) transactionOf(producer int64) *transaction {
	if h.open == nil {
		h.open = map[int64]*transaction{}
	}
	if h.open[producer] == nil {
		h.open[producer] = &transaction{open: true}
	}
	return h.open[producer]
}

// end ends a producer's open transaction, if it has one.
func (h *heldRecords) end(producer int64, commit bool) {
	txn := h.open[producer]
	if txn == nil {
		return
	}
	txn.open = false
	txn.aborted = !commit
	delete(h.open, producer)
}

// pop removes the first record and returns it, unless its transaction is still open.
func (h *heldRecords) pop() (r heldRecord, ok bool) {
	if len(h.records) == 0 || h.records[0].txn.open {
		return heldRecord{}, false
	}
	r = h.records[0]
	h.records[0] = heldRecord{} // This releases the record's memory.
	h.records = h.records[1:]
	h.bytes -= r.size()
	return r, true
}

// tooLarge reports whether the replay has stopped at its memory limit. Every request is refused
// then (checkUsable).
func (s *state) tooLarge() bool { return max(s.catalog.Bytes(), s.held.bytes) > catalog.MaxLoaded }

// hold keeps a copy of a record until the transactions up to it have ended.
func (s *state) hold(txn *transaction, offset int64, key, value []byte) {
	if s.tooLarge() {
		return
	}
	r := heldRecord{Record: catalog.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)}, offset: offset, txn: txn}
	s.held.records = append(s.held.records, r)
	s.held.bytes += r.size()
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
	s.hold(s.held.transactionOf(producer), offset, key, value)
	return nil
}

// ReplayMarker implements coord.Transactional.
func (s *state) ReplayMarker(m record.Marker) {
	s.held.end(m.ProducerID, m.Commit)
	for !s.tooLarge() {
		r, ok := s.held.pop()
		if !ok {
			return
		}
		if !r.txn.aborted {
			_ = s.catalog.Apply(r.offset, r.Record) // All registries skip a record that they can't read.
		}
	}
}
