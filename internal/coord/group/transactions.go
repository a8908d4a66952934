package group

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Versions of TxnOffsetCommit.
const (
	txnCommitJoins  = 5 // The group's partition of __consumer_offsets joins the transaction with the commit (KIP-890).
	txnCommitErrors = 6 // The client knows the errors ErrGroupNotFound and consumer.ErrStaleMemberEpoch (KIP-1319).
)

// TxnCommitRequest is the request to commit offsets in a producer's transaction.
type TxnCommitRequest struct {
	Group string
	// Generation is a generation or member epoch. Clients that do not identify themselves, as those
	// of versions below 3, send -1, no member and no instance. Any group accepts that.
	Generation int32
	Member     string
	Instance   *string

	TransactionalID string
	ProducerID      int64
	Epoch           int16
	// Version is the version of TxnOffsetCommit. Before 5, the client has added the group to the
	// transaction already (AddOffsetsToTxn).
	Version    int16
	Partitions []CommitPartition
	// Replaced may be nil. It learns the offsets that a commit of the transaction would replace at present.
	Replaced ReplacedFunc
}

// CommitTransactional commits offsets that take effect when the producer's transaction commits. done gets an error for
// the request, or one for each partition, which is nil if its offset is in the log. A commit has three steps:
//
//  1. The shard checks that the sender may commit, and gives the commit a sequence number.
//  2. Config.Join asks the transaction coordinator to which transaction the commit belongs. No lock is held meanwhile.
//  3. The shard checks the sender again, and writes the offsets (writePending).
//
// The errors include those of Config.Join, partition.ErrTransaction and partition.ErrInvalidProducerEpoch. ErrLoading
// may also mean that the transaction coordinator can't be asked at the moment.
func (c *Coordinator) CommitTransactional(req TxnCommitRequest, done func(each []error, err error)) {
	switch {
	case req.Group == "":
		done(nil, ErrInvalidGroupID)
		return
	case c.cfg.Join == nil:
		done(nil, ErrNotAvailable)
		return
	}

	c.checkedTransactional(&req, done, func(asked *shard, done func([]error, error)) error {
		join := partition.JoinRequest{
			ID:         req.TransactionalID,
			ProducerID: req.ProducerID,
			Epoch:      req.Epoch,
			Topic:      Topic,
			TopicID:    topicID(c.topics(), Topic),
			Partition:  asked.Partition(),
			Add:        req.Version >= txnCommitJoins,
		}

		sequence, answered := asked.transaction(req.ProducerID).beginCommit(func() { asked.forgetUnused(req.ProducerID) })
		answered = asked.Callback(answered)
		answer := func(each []error, err error) {
			answered()
			done(each, err)
		}

		asked.Reply(func() {
			c.cfg.Join(join, func(number int64, err error) {
				if err != nil {
					answer(nil, joinError(err))
					return
				}

				// The member may have lost its partitions meanwhile.
				c.checkedTransactional(&req, answer, func(s *shard, done func([]error, error)) error {
					if s != asked {
						// A shard that was loaded since then does not know which transactions began earlier. See writePending.
						return ErrNotCoordinator
					}
					return s.writePending(&req, number, sequence, done)
				})
			})
		})
		return nil
	})
}

// joinError returns the client's error if Config.Join fails with err.
func joinError(err error) error {
	if errors.Is(err, multiraft.ErrOverloaded) || errors.Is(err, multiraft.ErrStopped) {
		return ErrLoading // The client tries again, without looking for the group's coordinator.
	}
	return err
}

// checkedTransactional calls f, with the shard's lock held, if the sender of a commit may commit
// offsets of the group. If this check or f returns an error, the error is the answer.
func (c *Coordinator) checkedTransactional(req *TxnCommitRequest, done func([]error, error), f func(s *shard, done func([]error, error)) error) {
	ask(c, req.Group, done, func(s *shard, done func([]error, error)) {
		g, err := s.find(req.Group)
		switch {
		case errors.Is(err, ErrGroupNotFound) && req.Generation < 0:
			err = nil // The sender is not a member, so writePending may create the group.
		case errors.Is(err, ErrGroupNotFound) && req.Version < txnCommitErrors:
			err = ErrIllegalGeneration
		case err != nil:
		// The error is the answer.
		case g.kind().changing():
			err = s.afterDowngrade(g, func(err error) {
				if err != nil {
					done(nil, err)
					return
				}
				c.checkedTransactional(req, done, f)
			})
			if err == nil {
				return // The callback checks the commit again.
			}
		default:
			err = s.checkTransactional(g, req)
		}

		if err == nil {
			err = f(s, done)
		}
		if err != nil {
			s.Reply(func() { done(nil, err) })
		}
	})
}

// checkTransactional returns nil if the sender of a commit in a transaction may commit offsets of
// the group. Unlike other commits, these are allowed during a rebalance, and do not renew a
// session.
func (s *shard) checkTransactional(g *group, req *TxnCommitRequest) error {
	if req.Generation < 0 && req.Member == "" && req.Instance == nil {
		return nil
	}
	return g.kind().checkTransactional(s, req)
}

// checkTransactional returns nil if the sender is a member of the current generation, or if it sends no generation and
// the group is empty.
func (c *classicGroup) checkTransactional(req *TxnCommitRequest) error {
	if req.Generation < 0 && c.state == Empty {
		return nil
	}

	m, err := c.find(req.Member, req.Instance)
	if err == nil && !c.isCurrent(m, req.Generation) {
		err = ErrIllegalGeneration
	}
	return err
}

// writePending writes the offsets of a commit that is allowed. It returns an error, or answers with done. number
// identifies the transaction to which the transaction coordinator has assigned the commit. sequence is the commit's
// sequence number from beginCommit.
func (s *shard) writePending(req *TxnCommitRequest, number, sequence int64, done func([]error, error)) error {
	t := s.transaction(req.ProducerID)
	if err := t.checkOrder(req, number, sequence); err != nil {
		return err
	}

	g, err := s.findOrCreate(req.Group)
	if err != nil {
		return err
	}

	limit := s.coordinator.cfg.Limits.PendingOffsets
	if max(len(t.offsets), g.pending.count)+len(req.Partitions) > limit {
		s.log.Warn("a commit in a transaction is refused: too many offsets wait for the ends of transactions",
			"group", g.id, "producer", req.ProducerID,
			"transaction", len(t.offsets), "group_total", g.pending.count, "limit", limit)
		s.discardUnused(g)
		return ErrNotAvailable
	}

	w := s.newCommitWrite(req.Partitions, -1, done)
	w.replaced = req.Replaced
	for i, tp := range w.partitions {
		w.bytes += pendingSize(tp, w.offsets[i]) + g.keyBytes()
	}

	w.append = func(records []coord.Record, then func(int64, error), dropped func(error)) {
		t.number = number
		t.lastWritten = sequence
		txn := coord.Transaction{
			Transaction: partition.Transaction{ID: req.TransactionalID, Number: number},
			ProducerID:  req.ProducerID,
			Epoch:       req.Epoch,
		}
		s.AppendTransactional(txn, records, then, dropped)
	}
	w.put = func(tp record.TopicPartition, o *offset) { s.putPending(req.ProducerID, g, tp, o) }
	return s.writeCommit(g, w)
}

// checkOrder returns an error for a commit that is too late, because the transaction coordinator's response was
// delayed. The partition itself rejects a commit whose transaction has ended, but not if the next transaction has
// begun there with the same epoch. number and sequence are as in writePending.
func (t *transaction) checkOrder(req *TxnCommitRequest, number, sequence int64) error {
	if req.Epoch < t.epoch {
		return partition.ErrInvalidProducerEpoch // Clients recover from this error, unlike from the next one.
	}

	// An older client adds the group to a transaction only after the markers of the previous transaction. So its commit
	// from before a marker belongs to an ended transaction, whatever its number is. The error is final, because a
	// second attempt would join the next transaction.
	oldClientBeforeMarker := sequence <= t.lastBeforeMarker && req.Version < txnCommitJoins
	if number < t.number || oldClientBeforeMarker {
		return fmt.Errorf("%w: the transaction of producer %d to which the commit belongs has ended",
			partition.ErrTransaction, req.ProducerID)
	}

	// A later commit has been written. The producer has probably retried this commit and moved on, so writing it now
	// would rewind the offsets. A client that still waits for it retries.
	if sequence < t.lastWritten {
		return ErrLoading
	}
	return nil
}

// EndTransaction ends a producer's transaction in a partition of __consumer_offsets. Its pending offsets become the
// groups' committed offsets, or are dropped. done gets nil once offset fetches see the result. Otherwise it gets
// ErrLoading, ErrNotCoordinator, or an error of partition.EndTransaction. After an error the caller asks again.
func (c *Coordinator) EndTransaction(index int32, e partition.Ending, done func(error)) {
	reply := func(_ struct{}, err error) { done(err) }
	coord.AskPartition(c.Runtime, index, reply, func(st coord.State, done func(struct{}, error)) {
		s := st.(*shard)
		answer := func(err error) { s.Reply(func() { done(struct{}{}, err) }) }

		s.EndTransaction(e, func(at int64, err error) {
			if err == nil && at >= 0 {
				s.transaction(e.ProducerID).epoch = e.Epoch
				s.endTransaction(e.ProducerID, e.Commit)
			}
			answer(err)
		}, answer)
	})
}
