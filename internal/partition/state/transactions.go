package state

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Transactions in a partition.
//
// A producer's transaction begins here with its first batch, and ends with a marker, which its coordinator sends
// (record.Marker). The coordinator gives each transaction of a producer a higher number than the one before. A
// partition remembers the number of each producer's last ended transaction, so that late markers and batches have no
// effect:
//
//   - A marker with that number or a lower one was written before. It is acknowledged, and nothing is written. The
//     partition forgets the number when the producer expires. So a leader in whose term a transaction began also
//     ignores markers with a lower number than this open transaction has.
//   - A batch that the coordinator had assigned to such a transaction is refused.
//   - A marker is not written either if the producer has a later epoch here: an administrator has
//     ended the transaction, and nothing of it is open. The coordinator is told that the
//     transaction has ended. Otherwise it would send the marker forever.
//
// Readers of committed records see the log up to the last stable offset: the first offset of the
// oldest open transaction, or the high watermark if none is open. It follows from the applied state
// alone, and so never goes back.

// MaxOpenTransactions bounds the open transactions of one partition.
const MaxOpenTransactions = 10_000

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

// Ending asks a partition to end a producer's transaction.
type Ending struct {
	ProducerID int64
	// Epoch is the producer's epoch from now on. Batches with a lower epoch are rejected.
	Epoch  int16
	Commit bool
	// CoordinatorEpoch is the term of the coordinator that has decided.
	CoordinatorEpoch int32
	// Number is the transaction number. An administrator's request has 0, which ends whichever transaction is open.
	Number int64
	// Before, unless it is 0, limits Number 0 to a transaction that began before this offset. It is
	// not sent to other nodes.
	Before int64
}

// MarkerProposal is a marker on its way into the log.
type MarkerProposal struct {
	backlog.Ticket
	Ending
	Term uint64 // the only term in which it may be proposed, or AnyTerm
	// Respond is called with the marker's offset, which is -1 if there is an error or nothing had to be written.
	Respond func(offset int64, err error)

	written bool // Prepare has given it the offset base
	base    int64
}

// markerBytes is more than the size of a marker's batch.
const markerBytes = 256

// Size implements multiraft.Proposal.
func (e *MarkerProposal) Size() int { return markerBytes }

// Done implements multiraft.Proposal.
func (e *MarkerProposal) Done(err error) {
	e.Release(err == nil)
	if err != nil || !e.written {
		e.Respond(noOffset, err)
		return
	}
	e.Respond(e.base, nil)
}

// TransactionOf reports whether a producer has an open transaction with an epoch, batches in flight included. ended is
// the number of its last transaction that has ended, 0 if there is none.
func (m *Machine) TransactionOf(producer int64, epoch int16) (open bool, ended int64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	known := m.producer(producer)
	if known == nil {
		return false, 0
	}
	return known.InTransaction() && known.Epoch() == epoch, known.LastEnded()
}

// takeMarker is take for a marker.
func (m *Machine) takeMarker(pr *MarkerProposal, d *draft) []byte {
	var known producers.Producer
	if q := m.producer(pr.ProducerID); q != nil {
		known = *q
	}
	needed, err := m.needsMarker(pr, &known, d.epoch)
	if !needed {
		d.settle(pr, err, false)
		return nil
	}

	marker := record.Marker{
		ProducerID: pr.ProducerID, ProducerEpoch: pr.Epoch, Commit: pr.Commit, CoordinatorEpoch: pr.CoordinatorEpoch,
		Number: pr.Number, First: known.TransactionStart(),
		Stable: m.applied.Producers.LastStable(m.applied.End, pr.ProducerID),
	}
	batch, err := marker.Batch(m.cfg.Clock.Now().UnixMilli())
	if err != nil {
		d.settle(pr, err, false)
		return nil
	}

	pr.written = true
	pr.base = m.overlay.end
	record.SetOffset(batch, pr.base, d.epoch)
	d.bind(pr, len(batch))

	m.overlay.end++
	delete(m.overlay.begun, pr.ProducerID)
	m.pending(pr.ProducerID, pr.Epoch, pr.base, &d.entry).EndTransaction(&marker, pr.base)
	return batch
}

// needsMarker decides whether a marker must be written for a producer. If not, err is the proposal's outcome.
func (m *Machine) needsMarker(pr *MarkerProposal, known *producers.Producer, epoch int32) (needed bool, err error) {
	if err := m.inTerm(pr.Term, epoch); err != nil {
		return false, err
	}

	switch {
	case m.excludesClients() && pr.Number == 0:
		return false, ErrMirror
	case m.overlay.mirrorChanges:
		return false, multiraft.ErrOverloaded
	case m.applied.mirror.Active:
		return false, nil // A mirror's open transactions belong to the source cluster.
	case pr.Number != 0 && pr.Number <= known.LastEnded():
		if a := m.applied.Producers.Get(pr.ProducerID); a == nil || a.LastEnded() < pr.Number {
			return false, multiraft.ErrOverloaded // the first such marker is not committed yet
		}
		return false, nil
	case pr.Number != 0 && pr.Number < m.overlay.begun[pr.ProducerID]:
		return false, nil // a coordinator begins a transaction only after all markers of the one before
	case pr.Epoch < known.Epoch() && pr.Number != 0:
		if a := m.applied.Producers.Get(pr.ProducerID); a == nil || a.Epoch() <= pr.Epoch {
			return false, multiraft.ErrOverloaded // the later epoch is not committed yet
		}
		m.cfg.Logger.Warn("a coordinator's marker came for a transaction that an operator had already ended here",
			"producer", pr.ProducerID, "commit", pr.Commit)
		return false, nil
	case pr.Epoch < known.Epoch():
		return false, fmt.Errorf("%w: a marker with epoch %d, the producer has %d",
			producers.ErrFencedEpoch, pr.Epoch, known.Epoch())
	case pr.Number == 0 && !known.InTransaction():
		return false, fmt.Errorf("%w: producer %d has no open transaction here",
			producers.ErrTransaction, pr.ProducerID)
	case pr.Before != 0 && known.TransactionStart() >= pr.Before:
		return false, fmt.Errorf("%w: producer %d has begun another transaction here",
			producers.ErrTransaction, pr.ProducerID)
	}
	return true, nil
}
