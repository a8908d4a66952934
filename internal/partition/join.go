package partition

import (
	"bytes"
	"fmt"
	"sync"
	"uuid"

	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Transaction says to which transaction a batch belongs.
type Transaction = state.Transaction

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
	machine *state.Machine
	role    *role.Role
	held    *heldBatches
	// join is ManagerConfig.Join. It adds the partition's name to the request.
	join func(req JoinRequest, done func(number int64, err error))

	// mu is held while batches of transactions are enqueued, so that none overtakes another. It is
	// taken before the state machine's lock.
	mu      sync.Mutex
	waiting map[int64][]*produceProposal // by producer; the coordinator is being asked about the first batch
}

// enqueue gives a batch of a transaction to the log. If its producer has no open transaction here,
// the coordinator is asked first.
func (j *joining) enqueue(r Replica, pr *produceProposal) {
	id := pr.Header.ProducerID
	j.mu.Lock()
	open, ended := j.machine.TransactionOf(id, pr.Header.ProducerEpoch)
	pr.lastEnded = ended
	before := j.waiting[id]
	if len(before) == 0 && (pr.Transaction.Number != 0 || open) {
		j.held.propose(r, pr)
		j.mu.Unlock()
		return
	}
	if j.waiting == nil {
		j.waiting = map[int64][]*produceProposal{}
	}
	// The batch is copied because the wait may outlast its request. Otherwise the whole request buffer would stay in
	// memory without counting against a limit.
	pr.Records = bytes.Clone(pr.Records)
	j.waiting[id] = append(before, pr)
	j.mu.Unlock()
	if len(before) == 0 {
		j.ask(pr)
	}
}

// ask asks the coordinator for the transaction number of pr, which is its producer's first waiting batch.
func (j *joining) ask(pr *produceProposal) {
	req := JoinRequest{
		ID: pr.Transaction.ID, ProducerID: pr.Header.ProducerID, Epoch: pr.Header.ProducerEpoch,
		Add: pr.Transaction.Joins,
	}
	j.join(req, func(number int64, err error) { j.answered(pr, number, err) })
}

// join calls ManagerConfig.Join for a partition.
func (m *Manager) join(id *identity, req JoinRequest, done func(number int64, err error)) {
	if m.cfg.Join == nil {
		done(0, fmt.Errorf("%w: this node knows no coordinators of transactions", ErrInvalidRecord))
		return
	}

	req.Topic, req.TopicID, req.Partition = id.topic, id.topicID, id.index
	m.cfg.Join(req, done)
}

// answered handles the coordinator's response. It proposes or fails the first waiting batch, together with the
// following batches of the same transaction.
func (j *joining) answered(first *produceProposal, number int64, err error) {
	id := first.Header.ProducerID
	r := j.role.Raft()
	if err == nil && r == nil {
		err = multiraft.ErrStopped
	}
	_, ended := j.machine.TransactionOf(id, first.Header.ProducerEpoch)
	if !first.Transaction.Joins && first.lastEnded < ended {
		// A transaction of this producer has ended here while the batch waited. A producer adds the partition to a new
		// transaction only after the previous transaction's markers are written. So the batch belongs to the ended
		// transaction, and Producer.CheckTransaction must reject it permanently. A retry would wrongly become part of
		// the next transaction.
		number = min(number, ended)
	}
	if err != nil {
		j.machine.Refused(&first.Header)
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
			pr.Transaction.Number = number
			j.held.propose(r, pr)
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
	same := a.Header.ProducerEpoch == b.Header.ProducerEpoch && a.Transaction == b.Transaction
	return same && (a.Transaction.Joins || a.lastEnded == b.lastEnded)
}
