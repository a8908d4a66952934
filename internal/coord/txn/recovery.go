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
		s := st.(*shard)
		if s.settling {
			s.Reply(func() { done(nil, ErrSettling) })
			return
		}

		z := &settlement{shard: s, outdated: c.cfg.Recovering(Topic, index), open: open, done: done}
		z.actions = make([]RecoveryAction, len(open))
		z.byProducer = map[int64][]int{}
		for i, o := range open {
			z.byProducer[o.Producer] = append(z.byProducer[o.Producer], i)
		}

		s.settling = true
		if z.outdated || len(open) > 0 {
			z.scan(0)
		} else {
			z.scan(s.firstOpen())
		}
	})
}

// settlement is one call of Settle.
type settlement struct {
	shard      *shard
	outdated   bool // the shard's own partition is being recovered
	open       []Open
	byProducer map[int64][]int // positions in open
	actions    []RecoveryAction
	unsettled  bool // some id needs a write
	done       func([]RecoveryAction, error)
}

// scan settles the ids from an offset on. It reads the next page only after the writes for the previous one have ended.
func (z *settlement) scan(from int64) {
	s := z.shard
	s.page(from, func(ids []*storedID, next int64, err error) {
		if err != nil {
			z.finish(err)
			return
		}

		pending := 1 // the writes, and this function
		ended := func() {
			pending--
			switch {
			case pending > 0:
			case s.unloaded:
				z.finish(ErrNotCoordinator)
			case next != endOfScan:
				z.scan(next)
			case z.unsettled:
				z.finish(ErrSettling)
			default:
				z.finish(nil)
			}
		}
		for _, stored := range ids {
			pending++
			z.settle(stored, ended)
		}
		ended()
	})
}

func (z *settlement) finish(err error) {
	z.shard.settling = false
	z.shard.Reply(func() { z.done(z.actions, err) })
}

func (z *settlement) recovering(p Partition) bool {
	return z.shard.coordinator.cfg.Recovering(p.Topic, p.Index)
}

// settle decides about the open transactions of an id's producer, and aborts or fences the id if necessary. It calls
// ended with the lock held.
func (z *settlement) settle(stored *storedID, ended func()) {
	for _, i := range z.byProducer[stored.producer] {
		z.actions[i] = stored.recoveryAction(z.open[i], z.recovering(z.open[i].Partition), z.outdated)
	}

	abort := stored.state == Ongoing && (z.outdated || slices.ContainsFunc(stored.partitions, z.recovering))
	fence := z.outdated && stored.epoch >= 0 && (stored.epoch <= lastEpoch || stored.before >= 0)
	if !abort && !fence {
		ended()
		return
	}
	z.unsettled = true
	z.shard.abandon(z.shard.adopt(stored), fence, ended)
}

// abandon aborts the transaction if it is ongoing. If fence is set, it also exhausts the producer's epochs, which
// fences the producer. It calls ended with the lock held, whatever the outcome.
func (s *shard) abandon(t *transaction, fence bool, ended func()) {
	if t.writing {
		ended()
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
	s.writeThen(t, next, func(error) { ended() })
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
