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
	// Abort aborts the transaction, as its coordinator has decided.
	Abort
	// Commit commits the transaction, as its coordinator has decided.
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
	coord.AskPartition(c.Runtime, index, done, func(state coord.State, done func([]RecoveryAction, error)) {
		s := state.(*shard)
		if s.settling {
			s.Reply(func() { done(nil, ErrSettling) })
			return
		}

		st := &settlement{shard: s, outdated: c.cfg.Recovering(Topic, index), open: open, done: done}
		st.actions = make([]RecoveryAction, len(open))
		st.byProducer = map[int64][]int{}
		for i, o := range open {
			st.byProducer[o.Producer] = append(st.byProducer[o.Producer], i)
		}

		s.settling = true
		if st.outdated || len(open) > 0 {
			st.scan(0)
		} else {
			st.scan(s.firstOpen())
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
func (st *settlement) scan(from int64) {
	s := st.shard
	s.page(from, func(ids []*storedID, next int64, err error) {
		if err != nil {
			st.finish(err)
			return
		}

		pending := 1 // the writes, and this function
		ended := func() {
			pending--
			if pending > 0 {
				return
			}

			switch {
			case s.unloaded:
				st.finish(ErrNotCoordinator)
			case next != endOfScan:
				st.scan(next)
			case st.unsettled:
				st.finish(ErrSettling)
			default:
				st.finish(nil)
			}
		}
		for _, stored := range ids {
			pending++
			st.settle(stored, ended)
		}
		ended()
	})
}

func (st *settlement) finish(err error) {
	st.shard.settling = false
	st.shard.Reply(func() { st.done(st.actions, err) })
}

func (st *settlement) recovering(p Partition) bool {
	return st.shard.coordinator.cfg.Recovering(p.Topic, p.Index)
}

// settle decides about the open transactions of an id's producer, and aborts or fences the id if necessary. It calls
// ended with the lock held.
func (st *settlement) settle(stored *storedID, ended func()) {
	for _, i := range st.byProducer[stored.producer] {
		st.actions[i] = stored.recoveryAction(st.open[i], st.recovering(st.open[i].Partition), st.outdated)
	}

	abort := stored.state == Ongoing && (st.outdated || slices.ContainsFunc(stored.partitions, st.recovering))
	producerMayContinue := stored.epoch >= 0 && (stored.epoch <= maxEpoch || stored.previousEpoch >= 0)
	fence := st.outdated && producerMayContinue
	if !abort && !fence {
		ended()
		return
	}

	st.unsettled = true
	st.shard.abandon(st.shard.adopt(stored), fence, ended)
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
		next.epoch = maxEpoch + 1
		next.previousEpoch = -1
		next.nextProducer = -1
	}

	s.writeThen(t, next, func(error) { ended() })
}

// recoveryAction decides how to resolve the producer's open transaction. shortened means that its
// partition may have lost markers, and outdated means that m may lack later transactions.
func (m *txnMetadata) recoveryAction(o Open, shortened, outdated bool) RecoveryAction {
	// The coordinator is sending markers, and the partition does not have its marker yet.
	markerPending := m.state.isEnding() &&
		hasNamed(m.partitions, o.Partition.Topic, o.Partition.Index) &&
		o.LastEnded < m.started
	commitPending := markerPending && m.committed()
	if !shortened && (!outdated || commitPending) {
		return Leave
	}

	// The last decision applies only if the open transaction is provably the one that it is about. That is so if their
	// epoch has only one transaction, or if the open one can be neither an earlier nor a later one of the epoch.
	after := m.origin.after
	notEarlier := after == firstOfEpoch || (after > 0 && after == o.LastEnded)
	notLater := markerPending || !outdated
	same := m.origin.epoch == o.Epoch && (after == onlyOfEpoch || (notEarlier && notLater))

	switch {
	case !same || m.state == Empty || m.state == Ongoing:
		return Torn
	case m.committed():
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
