package partition

import (
	"bytes"
	"fmt"
	"sync"
	"uuid"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Transaction says to which transaction a batch belongs.
type Transaction struct {
	// ID is the producer's transactional id.
	ID string
	// Joins says that the partition joins the transaction with its first batch. Otherwise the
	// producer has added it before (KIP-890: Produce v12 and later join).
	Joins bool
	// Number is the transaction number if the coordinator has already confirmed the transaction, and 0 if the
	// coordinator must be asked.
	Number int64
}

// JoinRequest asks the coordinator of a transactional id whether a partition belongs to the
// producer's ongoing transaction.
type JoinRequest struct {
	ID         string
	ProducerID int64
	Epoch      int16
	Topic      string
	TopicID    uuid.UUID
	Partition  int32
	Add        bool // the partition is added if it does not belong to the transaction yet
}

// joining has the batches that wait until the coordinator has said that the partition belongs to their transaction. A
// producer's batches stay in order, and do not delay the batches of other producers.
type joining struct {
	p *Partition
	// mu is held while batches of transactions are enqueued, so that none overtakes another. It is
	// taken before Partition.mu.
	mu      sync.Mutex
	waiting map[int64][]*produceProposal // by producer; the coordinator is being asked about the first batch
}

// enqueue gives a batch of a transaction to the log. If its producer has no open transaction here,
// the coordinator is asked first.
func (j *joining) enqueue(r Replica, pr *produceProposal) {
	id := pr.header.ProducerID
	j.mu.Lock()
	open, ended := j.p.transactionOf(&pr.header)
	pr.lastEnded = ended
	before := j.waiting[id]
	if len(before) == 0 && (pr.txn.Number != 0 || open) {
		j.p.propose(r, pr)
		j.mu.Unlock()
		return
	}
	if j.waiting == nil {
		j.waiting = map[int64][]*produceProposal{}
	}
	// The batch is copied because the wait may outlast its request. Otherwise the whole request buffer would stay in
	// memory without counting against a limit.
	pr.batch = bytes.Clone(pr.batch)
	j.waiting[id] = append(before, pr)
	j.mu.Unlock()
	if len(before) == 0 {
		j.ask(pr)
	}
}

// ask asks the coordinator for the transaction number of pr, which is its producer's first waiting batch.
func (j *joining) ask(pr *produceProposal) {
	join := j.p.manager.cfg.Join
	if join == nil {
		j.answered(pr, 0, fmt.Errorf("%w: this node knows no coordinators of transactions", ErrInvalidRecord))
		return
	}
	join(JoinRequest{
		ID: pr.txn.ID, ProducerID: pr.header.ProducerID, Epoch: pr.header.ProducerEpoch,
		Topic: j.p.topic, TopicID: j.p.topicID, Partition: j.p.index, Add: pr.txn.Joins,
	}, func(number int64, err error) { j.answered(pr, number, err) })
}

// answered handles the coordinator's response. It proposes or fails the first waiting batch, together with the
// following batches of the same transaction.
func (j *joining) answered(first *produceProposal, number int64, err error) {
	id := first.header.ProducerID
	r := j.p.raft()
	if err == nil && r == nil {
		err = multiraft.ErrStopped
	}
	if _, ended := j.p.transactionOf(&first.header); !first.txn.Joins && first.lastEnded < ended {
		// A transaction of this producer has ended here while the batch waited. A producer adds the partition to a new
		// transaction only after the previous transaction's markers are written. So the batch belongs to the ended
		// transaction, and Producer.CheckTransaction must reject it permanently. A retry would wrongly become part of
		// the next transaction.
		number = min(number, ended)
	}
	if err != nil {
		j.p.mu.Lock()
		j.p.early.refused(&first.header)
		j.p.mu.Unlock()
	}
	j.mu.Lock()
	all := j.waiting[id]
	n := 0
	for n < len(all) && sameTransaction(first, all[n]) {
		n++
	}
	same, rest := all[:n], all[n:]
	if len(rest) > 0 {
		j.waiting[id] = rest
	} else {
		delete(j.waiting, id)
	}
	if err == nil {
		for _, pr := range same {
			pr.txn.Number = number
			j.p.propose(r, pr)
		}
	}
	j.mu.Unlock()
	if err != nil {
		for _, pr := range same {
			pr.refused = true
			pr.Done(err)
		}
	}
	if len(rest) > 0 {
		j.ask(rest[0])
	}
}

// sameTransaction says whether two waiting batches of a producer belong to one transaction. Before
// transaction version 2, only a marker between them separates two transactions.
func sameTransaction(a, b *produceProposal) bool {
	return a.header.ProducerEpoch == b.header.ProducerEpoch && a.txn == b.txn && (a.txn.Joins || a.lastEnded == b.lastEnded)
}

// transactionOf says whether the producer of a batch has an open transaction here, with the batch's
// epoch. ended is the number of its last transaction that has ended here, 0 if there is none.
func (p *Partition) transactionOf(h *record.Header) (open bool, ended int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.producer(h.ProducerID)
	if q == nil {
		return false, 0
	}
	return q.InTransaction() && q.Epoch() == h.ProducerEpoch, q.LastEnded()
}
