package producers

import "github.com/chronik-go/chronik/internal/storage/record"

// keptBatches is how many batches of a producer are remembered. A client has no more in flight.
const keptBatches = 5

// Batch identifies a batch, so that a retry of it is recognized.
type Batch struct {
	first, last int32 // sequence numbers
	BaseOffset  int64 // offset of the first record
	AppendTime  int64 // LogAppendTime in ms, or -1
}

// Producer is the state of one producer id. It holds no pointers, so that copies are independent.
type Producer struct {
	id        int64
	epoch     int16
	n         uint8 // number of batches known, oldest first
	batches   [keptBatches]Batch
	lastIndex uint64 // raft index of its last batch, which is the same on all replicas
	lastTime  int64  // the largest timestamp in its last batch, in ms; -1 if an older version wrote the state
	txn       transactions
}

// New returns a producer that has not written anything.
func New(id int64, epoch int16) Producer { return Producer{id: id, epoch: epoch} }

// Epoch returns the epoch of the producer's last batch or marker.
func (p *Producer) Epoch() int16 { return p.epoch }

// LastSequence returns the last sequence of the producer's last batch, -1 if its epoch has no batch.
func (p *Producer) LastSequence() int32 {
	if p.n == 0 {
		return -1
	}
	return p.batches[p.n-1].last
}

// IsLastBatch reports whether the producer's last batch begins at an offset.
func (p *Producer) IsLastBatch(baseOffset int64) bool { return p.n > 0 && p.lastBase() == baseOffset }

// sequenceAfter returns the sequence n after seq. Sequences wrap at 2^31.
func sequenceAfter(seq, n int32) int32 { return (seq + n) & 0x7fffffff }

// CheckSequence returns the original of a batch that is a duplicate, nil if the batch is the next in order,
// or an error. p is nil for an unknown producer, whose batch passes.
//
// A producer without batches has got its epoch from the end of a transaction, and begins at 0. A
// batch of a transaction that has ended does not count as the original of a duplicate: some clients
// use the sequences of a failed batch again (kafkajs), and would lose the new records.
func (p *Producer) CheckSequence(epoch int16, first, last int32) (*Batch, error) {
	switch {
	case p == nil:
		return nil, nil
	case epoch < p.epoch:
		return nil, ErrFencedEpoch
	case epoch > p.epoch:
		if first != 0 {
			return nil, ErrOutOfOrderSequence
		}
		return nil, nil
	}
	for i := range p.batches[:p.n] {
		if b := &p.batches[i]; b.first == first && b.last == last && b.BaseOffset >= p.txn.endedAt {
			return b, nil
		}
	}
	next := int32(0)
	if p.n > 0 {
		next = sequenceAfter(p.batches[p.n-1].last, 1)
	}
	if first != next {
		return nil, ErrOutOfOrderSequence
	}
	return nil, nil
}

// Write notes a batch that has its offset, and reports whether the batch begins a transaction. It
// checks nothing.
func (p *Producer) Write(h *record.Header) (begins bool) {
	begins = h.IsTransactional() && !p.txn.open
	if begins {
		p.txn.begin(h.BaseOffset)
	}
	if h.BaseSequence < 0 { // The batches of a coordinator have no sequences.
		p.raise(h.ProducerEpoch)
		p.lastTime = h.MaxTimestamp
		return begins
	}
	p.add(h.ProducerEpoch, sequenced(h), h.MaxTimestamp)
	return begins
}

// add notes a batch, and its largest timestamp.
func (p *Producer) add(epoch int16, b Batch, at int64) {
	p.raise(epoch)
	if p.n == keptBatches {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = b
	p.n++
	p.lastTime = at
	clear(p.batches[p.n:])
}

// sequenced returns the fields of a batch that its producer's state keeps.
func sequenced(h *record.Header) Batch {
	b := Batch{first: h.BaseSequence, last: h.LastSequence(), BaseOffset: h.BaseOffset, AppendTime: -1}
	if h.TimestampType() == record.LogAppendTime {
		b.AppendTime = h.MaxTimestamp
	}
	return b
}

// raise sets the producer's epoch. If the epoch changes, the remembered batches are dropped.
func (p *Producer) raise(epoch int16) {
	if epoch != p.epoch {
		p.epoch = epoch
		p.n = 0
		clear(p.batches[:])
	}
}

// Summary describes a producer to clients and operators.
type Summary struct {
	ID           int64
	Epoch        int16
	LastSequence int32 // of the last batch applied; -1 if none
	LastTime     int64 // the largest timestamp in that batch, in ms; -1 if it is not known

	CoordinatorEpoch int32 // of the last transaction marker, -1 if there is none
	TransactionStart int64 // offset of the open transaction's first record, -1 if none is open
}

// Summary returns the producer's description.
func (p *Producer) Summary() Summary {
	return Summary{
		ID: p.id, Epoch: p.epoch, LastSequence: p.LastSequence(), LastTime: p.lastTime,
		CoordinatorEpoch: p.txn.lastCoordinator(), TransactionStart: p.TransactionStart(),
	}
}
