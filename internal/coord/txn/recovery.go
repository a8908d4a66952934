package txn

import (
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
)

// A partition's log does not have the number of an open transaction. It has the producer's epoch, and the number of the
// transaction that ended last. If a recovery has lost markers or decisions, these two values must prove that the
// coordinator's last decision is about the open transaction.

// origin records how a transaction began, so that a recovery can match it with a partition's open transaction. It is
// zero in the records of earlier releases.
type origin struct {
	epoch int16 // the producer epoch of the transaction's batches
	// after is the number of the producer's previous transaction, or one of the constants below.
	after int64
}

const (
	firstOfEpoch = -1 // the transaction is the first of its epoch
	onlyOfEpoch  = -2 // the transaction is also the last of its epoch, because its end bumped the epoch (KIP-890)
)

// Open is a transaction that is open in a partition.
type Open struct {
	Partition Partition
	Producer  int64
	Epoch     int16
	First     int64 // the offset of its first record
	LastEnded int64 // the number of the producer's last transaction that has ended in the partition, or 0
}

// RecoveryAction says what a recovery does with an open transaction.
type RecoveryAction int8

const (
	// Torn aborts the transaction, because no decision of the coordinator has its number. The transaction may be
	// committed in other partitions.
	Torn RecoveryAction = iota
	Abort
	Commit
	// Leave leaves the transaction open for its coordinator to end.
	Leave
)

// ErrSettling means that Settle has begun writes, and must be called again.
var ErrSettling = errors.New("transactions are being aborted")

// Settle prepares a partition of Topic for the completion of pending recoveries (Config.Recovering).
// It aborts the ongoing transactions that may have lost records. If the partition itself is being
// recovered, it may have lost epoch bumps. Settle then exhausts the producers' epochs, which fences
// them and gives their successors new producer ids.
//
// done receives an action for each transaction in open. The action is Torn if this partition does not
// know the producer.
func (c *Coordinator) Settle(index int32, open []Open, done func([]RecoveryAction, error)) {
	coord.AskPartition(c.Runtime, index, done, func(st coord.State, done func([]RecoveryAction, error)) {
		s, outdated := st.(*shard), c.cfg.Recovering(Topic, index)
		recovering := func(p Partition) bool { return c.cfg.Recovering(p.Topic, p.Index) }
		byProducer := map[int64]*transaction{}
		var err error
		for _, t := range s.sorted() {
			byProducer[t.producer] = t
			abort := t.state == Ongoing && (outdated || slices.ContainsFunc(t.partitions, recovering))
			fence := outdated && t.epoch >= 0 && (t.epoch <= lastEpoch || t.before >= 0)
			if abort || fence {
				err = ErrSettling
				s.abandon(t, fence)
			}
		}
		actions := make([]RecoveryAction, len(open))
		for i, o := range open {
			if t := byProducer[o.Producer]; t != nil {
				actions[i] = t.recoveryAction(o, recovering(o.Partition), outdated)
			}
		}
		s.Reply(func() { done(actions, err) })
	})
}

// abandon aborts the transaction if it is ongoing. If fence is set, it also exhausts the producer's epochs, which
// fences the producer.
func (s *shard) abandon(t *transaction, fence bool) {
	if t.writing || s.unloaded {
		return
	}
	next := t.txnMetadata
	if t.state == Ongoing {
		next = t.aborted(true, s.coordinator.WallTime())
		if fence {
			next.origin = origin{} // A lost decision may have committed the transaction, so this abort proves nothing.
			s.log.Warn("a transaction without a surviving decision is aborted, and is possibly torn", "id", t.id, "producer", t.producer)
		}
	}
	if fence {
		next.epoch, next.before, next.next = lastEpoch+1, -1, -1
	}
	s.write(t, next, func(error) {})
}

// recoveryAction decides how to resolve the producer's open transaction. shortened means that its
// partition may have lost markers, and outdated that f may lack later transactions.
func (f *txnMetadata) recoveryAction(o Open, shortened, outdated bool) RecoveryAction {
	marking := f.state.ends() && hasNamed(f.partitions, o.Partition.Topic, o.Partition.Index) && o.LastEnded < f.started
	if !shortened && (!outdated || marking && f.committed()) {
		return Leave
	}
	after := f.origin.after
	notEarlier := after == firstOfEpoch || after > 0 && after == o.LastEnded
	notLater := marking || !outdated
	same := f.origin.epoch == o.Epoch && (after == onlyOfEpoch || notEarlier && notLater)
	switch {
	case !same || f.state == Empty || f.state == Ongoing:
		return Torn
	case f.committed():
		return Commit
	}
	return Abort
}

// recovering reports whether the partition of an id is being recovered. The coordinator serves no client of that
// partition meanwhile.
func (c *Coordinator) recovering(id string) bool {
	n := c.cfg.Partitions()
	return n > 0 && c.cfg.Recovering != nil && c.cfg.Recovering(Topic, c.PartitionOf(id, n))
}
