package coord

import (
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Transaction is the transaction of a producer to which records belong.
type Transaction struct {
	partition.Transaction
	ProducerID int64
	Epoch      int16
}

// Transactional is a State that clients can change in their transactions.
//
// A producer has one transaction at a time in a partition. Its records are pending until the log
// has its marker. The first records may be missing, or all of them: the log may begin later, and
// compaction removes outdated records.
type Transactional interface {
	State
	// ReplayPending is Replay for a record of a producer's transaction.
	ReplayPending(producer, offset int64, key, value []byte) error
	// ReplayMarker ends the transaction of a producer.
	ReplayMarker(m record.Marker)
}

// AppendTransactional is Append for records that are pending until the transaction ends. It can also
// fail with the errors of partition.Partition.Write.
func (s *Shard) AppendTransactional(t Transaction, records []Record, then func(base int64, err error), dropped func(err error)) {
	batch, err := encodeBatch(s.runtime.WallTime(), records, &t)
	if err != nil {
		then(-1, err)
		return
	}

	done := s.beginWrite(then, dropped)
	s.run.log.AppendTransactional(s.run.term, t.Transaction, batch, done)
}

// EndTransaction writes the marker that ends a producer's transaction. When the outcome is known, it calls one of two
// functions, as Append does. On success, the callback then gets the marker's offset, or -1 if the marker was in the log
// before and the State knows it.
func (s *Shard) EndTransaction(e partition.Ending, then func(offset int64, err error), dropped func(err error)) {
	done := s.beginWrite(func(offset int64, err error) {
		if offset >= 0 || err != nil {
			then(offset, err)
			return
		}

		// An earlier write of this marker is committed, but that write's callback may not have run yet.
		s.Barrier(func(err error) { then(-1, err) }, func() { dropped(ErrNotCoordinator) })
	}, dropped)
	s.run.log.EndTransaction(s.run.term, e, done)
}

// errTransactional is the error of records that only a client's transaction can have written.
var errTransactional = errors.New("a record of a transaction, which this coordinator does not take part in")

// replayTo returns the function that replays the records of a batch.
func (s *Shard) replayTo(h *record.Header) func(offset int64, key, value []byte) error {
	if !h.IsTransactional() {
		return s.run.state.Replay
	}

	t, ok := s.run.state.(Transactional)
	if !ok {
		return func(int64, []byte, []byte) error { return errTransactional }
	}

	s.run.load.pending[h.ProducerID] = true
	return func(offset int64, key, value []byte) error { return t.ReplayPending(h.ProducerID, offset, key, value) }
}

// replayMarker replays a control batch.
func (s *Shard) replayMarker(h *record.Header, batch []byte) {
	t, ok := s.run.state.(Transactional)
	if !ok {
		return
	}

	m, err := record.ParseMarker(batch)
	if err != nil {
		s.logger.Error("a transaction marker can't be read and is skipped", "offset", h.BaseOffset, "error", err)
		return
	}

	delete(s.run.load.pending, m.ProducerID)
	t.ReplayMarker(m)
}

// dropUnmarked drops the pending records of transactions that have ended without a marker in the log. A log repair
// leaves such records if it combines two replicas, one of which has compacted the records and the marker away. Later
// records have superseded the dropped records.
func (s *Shard) dropUnmarked(l *load) {
	for _, producer := range s.run.log.OpenTransactions() {
		delete(l.pending, producer)
	}
	for _, producer := range slices.Sorted(maps.Keys(l.pending)) {
		s.run.state.(Transactional).ReplayMarker(record.Marker{ProducerID: producer})
	}
}
