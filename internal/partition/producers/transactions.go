package producers

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// transactions is a partition's state of the transactions of one producer.
type transactions struct {
	open        bool
	first       int64 // offset of the open transaction's first record
	ended       int64 // number of the last transaction that ended here, 0 if there is none
	endedAt     int64 // offset of its marker
	coordinator int32 // term of the coordinator that ended it
}

func (x *transactions) begin(first int64) {
	x.open = true
	x.first = first
}

// InTransaction reports whether the producer has an open transaction.
func (p *Producer) InTransaction() bool { return p.txn.open }

// TransactionStart returns the offset at which the open transaction begins, -1 if none is open.
func (p *Producer) TransactionStart() int64 {
	if !p.txn.open {
		return -1
	}
	return p.txn.first
}

// LastEnded returns the number of the producer's last transaction that has ended here, 0 if there
// is none.
func (p *Producer) LastEnded() int64 { return p.txn.ended }

// lastCoordinator returns the term of the coordinator of the last marker, -1 if there is none.
func (x *transactions) lastCoordinator() int32 {
	if x.endedAt == 0 && x.ended == 0 {
		return -1
	}
	return x.coordinator
}

// known reports whether the producer has written in a transaction.
func (x *transactions) known() bool { return *x != transactions{} }

// openTransaction is a transaction that readers of committed records wait for.
type openTransaction struct {
	producer int64
	first    int64
}

// openTransactions lists a partition's open transactions, and remembers where the last aborted transaction ended.
type openTransactions struct {
	open      []openTransaction // by first offset
	used      bool              // there has been a transaction
	lastAbort int64             // offset after the last marker of an aborted transaction, 0 if there is none
}

func (o *openTransactions) began(producer, first int64) {
	o.used = true
	o.open = append(o.open, openTransaction{producer, first}) // offsets grow
}

func (o *openTransactions) ended(producer int64) {
	o.open = slices.DeleteFunc(o.open, func(x openTransaction) bool { return x.producer == producer })
}

// HasTransactions reports whether the partition has ever had a transaction.
func (t *Table) HasTransactions() bool { return t.used }

// InTransaction reports whether the producer with an id has an open transaction. Unlike Get, it
// never reads the archive.
func (t *Table) InTransaction(id int64) bool {
	n := t.byID[id]
	return n != nil && n.txn.open
}

// OpenCount returns the number of open transactions.
func (t *Table) OpenCount() int { return len(t.open) }

// OpenTransactions describes the producers with open transactions, the oldest transaction first.
func (t *Table) OpenTransactions() (open []Summary) {
	for _, x := range t.open {
		if q := t.Get(x.producer); q != nil {
			open = append(open, q.Summary())
		}
	}
	return open
}

// LastAbort returns the offset after the last marker of an aborted transaction, 0 if there is none.
func (t *Table) LastAbort() int64 { return t.lastAbort }

// LastStable returns the last stable offset of a log that ends at end. except is a producer whose
// transaction does not count, -1 for none.
func (t *Table) LastStable(end, except int64) int64 {
	for _, x := range t.open {
		if x.producer != except {
			return min(x.first, end)
		}
	}
	return end
}

// ObserveMarker notes an applied marker, whose batch has the header h.
func (t *Table) ObserveMarker(m *record.Marker, h *record.Header, index uint64) {
	n := t.touch(m.ProducerID, m.ProducerEpoch, index)
	if n.txn.open {
		t.ended(n.id)
	}
	n.EndTransaction(m, h.BaseOffset)
	n.lastTime = h.MaxTimestamp
	t.used = true
	if !m.Commit && m.First >= 0 {
		t.lastAbort = h.BaseOffset + 1
	}
	t.trim(index)
}

// EndTransaction ends the producer's transaction with a marker at an offset.
func (p *Producer) EndTransaction(m *record.Marker, at int64) {
	p.raise(m.ProducerEpoch)
	p.txn = transactions{ended: max(p.txn.ended, m.Number), endedAt: at, coordinator: m.CoordinatorEpoch}
}

// CheckTransaction returns an error if a batch does not fit the producer's transactions. number is
// that of the transaction to which the coordinator has assigned it, 0 if the coordinator was not
// asked. p is nil for an unknown producer.
func (p *Producer) CheckTransaction(h *record.Header, number int64) error {
	var x transactions
	if p != nil {
		x = p.txn
	}
	switch {
	case p != nil && h.ProducerEpoch < p.epoch:
		return ErrFencedEpoch
	case !h.IsTransactional() && x.open:
		return fmt.Errorf("%w: producer %d sends a plain batch during its transaction", ErrTransaction, h.ProducerID)
	case !h.IsTransactional():
		return nil
	case x.open && h.ProducerEpoch != p.epoch:
		return fmt.Errorf("%w: the transaction of producer %d with epoch %d has not ended yet", ErrTransaction, h.ProducerID, p.epoch)
	case !x.open && number <= x.ended:
		return fmt.Errorf("%w: the transaction of producer %d to which the batch belongs has ended", ErrTransaction, h.ProducerID)
	}
	return nil
}
