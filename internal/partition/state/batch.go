package state

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Batch is a producer's record batch on its way into the log. The proposal that carries it embeds it.
type Batch struct {
	Records        []byte // the whole batch; Prepare changes it in place
	Header         record.Header
	UsesAppendTime bool   // the topic had LogAppendTime when the batch came
	Term           uint64 // the only term in which it may be proposed, or AnyTerm
	Transaction    Transaction
	// Refusal, unless it is nil, is the batch's outcome if it is not a retry of one that is stored or in flight.
	Refusal error

	// The machine's lock guards the rest, until Finish has returned.
	Base       int64 // the base offset that Prepare has assigned, or that of the original of a retry
	AppendTime int64 // likewise; in ms, or -1
	finished   bool  // Finish was called, with err
	err        error
	joined     []BatchProposal // retries that came before this batch was applied, and share its outcome
}

// BatchProposal is a proposal that embeds a Batch. Its Done must call Machine.Finish.
type BatchProposal interface {
	multiraft.Proposal
	batch() *Batch
}

func (b *Batch) batch() *Batch { return b }

// Size implements multiraft.Proposal.
func (b *Batch) Size() int { return len(b.Records) }

// Finish notes the outcome of a batch. It returns the retries that share it, which the caller must answer too.
func (m *Machine) Finish(b *Batch, err error) (retries []BatchProposal) {
	m.mu.Lock()
	defer m.mu.Unlock()

	b.finished = true
	b.err = err
	retries = b.joined
	b.joined = nil

	for _, retry := range retries {
		retry.batch().Base = b.Base
		retry.batch().AppendTime = b.AppendTime
	}
	return retries
}

// Refused notes that a batch was rejected before it was proposed, so that no later batch becomes its producer's first.
func (m *Machine) Refused(h *record.Header) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.early.refused(h)
}

// takeBatch is take for a producer's batch.
func (m *Machine) takeBatch(proposal BatchProposal, d *draft) []byte {
	b := proposal.batch()
	if b.UsesAppendTime && d.now < 0 {
		d.now = m.cfg.Clock.Now().UnixMilli()
	}

	outcome, err := m.place(proposal, d)
	switch outcome {
	case batchAccepted:
		d.bind(proposal, len(b.Records))
		return b.Records
	case batchJoined: // The outcome of the original batch answers it as well.
	case batchSettled:
		m.early.refused(&b.Header)
		d.settle(proposal, err, b.needsQuorum(err))
	}
	return nil
}

// needsQuorum reports whether an outcome of the batch would be wrong if a later leader has written more.
func (b *Batch) needsQuorum(err error) bool {
	if b.Refusal != nil && errors.Is(err, b.Refusal) {
		return b.Header.ProducerID >= 0 // A later leader may have stored the batch.
	}
	return errors.Is(err, producers.ErrOutOfOrderSequence) || errors.Is(err, producers.ErrTransaction)
}

// attrAppendTime is the bit in a batch's attributes that says LogAppendTime.
const attrAppendTime = 1 << 3

// batchOutcome is the leader's decision about a batch.
type batchOutcome int

const (
	// batchAccepted says that the batch goes into the entry. It now has its offset, leader epoch and append time.
	batchAccepted batchOutcome = iota
	// batchJoined says that it is a retry of a batch in flight, whose result it shares.
	batchJoined
	// batchSettled says that it needs no entry: it is rejected with an error, or is a retry of an applied batch.
	batchSettled
)

// place decides whether one batch is appended. Only batchSettled can come with an error. mu is held.
func (m *Machine) place(proposal BatchProposal, d *draft) (batchOutcome, error) {
	b := proposal.batch()
	h := &b.Header
	if err := m.inTerm(b.Term, d.epoch); err != nil {
		return batchSettled, err
	}
	if m.excludesClients() { // The batch got here because the topic's config was not read-only yet.
		return batchSettled, ErrPromoting
	}
	if b.Refusal != nil && !m.isRetry(h) {
		return batchSettled, b.Refusal
	}

	idempotent := h.ProducerID >= 0
	if idempotent {
		dup, err := m.checkProducer(b, d)
		if err != nil {
			return batchSettled, err
		}
		if dup != nil {
			return m.answerDuplicate(proposal, dup)
		}
	}

	b.assign(m.overlay.end, d.epoch, d.now)
	m.overlay.end += int64(h.LastOffsetDelta) + 1
	if idempotent {
		m.remember(b, &d.entry)
	}
	return batchAccepted, nil
}

// assign writes the base offset, the leader epoch and, with LogAppendTime, the time into the batch and its header.
func (b *Batch) assign(base int64, epoch int32, now int64) {
	b.Base = base
	b.Header.BaseOffset = base
	b.Header.LeaderEpoch = epoch
	record.SetOffset(b.Records, base, epoch)

	b.AppendTime = noTimestamp
	if b.UsesAppendTime {
		b.AppendTime = now
		b.Header.Attributes |= attrAppendTime
		b.Header.MaxTimestamp = now
		record.SetAppendTime(b.Records, now)
	}
}

// checkProducer checks an idempotent batch against the state of its producer. It returns the original of a duplicate.
func (m *Machine) checkProducer(b *Batch, d *draft) (*producers.Batch, error) {
	h := &b.Header
	known := m.producer(h.ProducerID) // CheckTransaction and CheckSequence accept nil.
	if known == nil && !m.admitsProducer() {
		d.RefusedProducers++
		return nil, ErrTooManyProducers
	}

	if err := known.CheckTransaction(h, b.Transaction.Number); err != nil {
		return nil, err
	}
	beginsTransaction := h.IsTransactional() && (known == nil || !known.InTransaction())
	if beginsTransaction && m.transactionsWith(h.ProducerID) > MaxOpenTransactions {
		return nil, ErrTooManyProducers
	}

	if h.BaseSequence < 0 {
		return nil, nil // A coordinator's batches have no sequence numbers.
	}
	dup, err := known.CheckSequence(h.ProducerEpoch, h.BaseSequence, h.LastSequence())
	if err != nil {
		return nil, sequenceError(err, known, h)
	}
	if known != nil {
		return dup, nil
	}

	// There is no sequence to continue, but the batch must not overtake the producer's first one.
	if b.Transaction.Joins && h.BaseSequence != 0 {
		fresh := producers.New(h.ProducerID, h.ProducerEpoch) // Each transaction has an epoch of its own.
		return nil, sequenceError(producers.ErrOutOfOrderSequence, &fresh, h)
	}
	err = m.early.check(h, m.cfg.Clock)
	return dup, err
}

// transactionsWith returns how many transactions would be open if the producer began one. It counts transactions that
// begin with batches in flight, and still counts those that end with batches in flight.
func (m *Machine) transactionsWith(producer int64) int {
	n := m.applied.Producers.OpenCount() + 1
	if n+len(m.overlay.producers) <= MaxOpenTransactions {
		return n // the exact number may be higher, but is within the limit
	}
	for id, q := range m.overlay.producers {
		if id != producer && q.InTransaction() && !m.applied.Producers.InTransaction(id) {
			n++
		}
	}
	return n
}

// archiveLimit is the size of one partition's archive, in bytes, at which new producers are
// refused.
const archiveLimit = 60 << 20

// admitsProducer reports whether there is memory for one more producer. Those with batches in flight count as well.
func (m *Machine) admitsProducer() bool {
	pending := int64(len(m.overlay.producers)) * producers.ActiveBytes
	withinBudget := m.cfg.Totals.Bytes.Admits(m.cfg.Account, pending+1)
	return withinBudget && m.applied.Producers.ArchiveBytes() < archiveLimit
}

// answerDuplicate gives a retry the offset of the original batch if that is applied. Otherwise the
// retry waits for the original, or shares its failure.
func (m *Machine) answerDuplicate(proposal BatchProposal, dup *producers.Batch) (batchOutcome, error) {
	b := proposal.batch()
	b.Base = dup.BaseOffset
	b.AppendTime = dup.AppendTime
	if dup.BaseOffset < m.applied.End {
		return batchSettled, nil
	}

	owner := m.overlay.owners[dup.BaseOffset]
	switch {
	case owner == nil:
		return batchSettled, multiraft.ErrUnknownOutcome
	case owner.finished:
		// The original was answered with an error, although its entry may still commit.
		return batchSettled, owner.err
	}
	owner.joined = append(owner.joined, proposal)
	return batchJoined, nil
}

func sequenceError(err error, known *producers.Producer, h *record.Header) error {
	return fmt.Errorf("%w: producer %d epoch %d sequence %d, last known epoch %d sequence %d",
		err, h.ProducerID, h.ProducerEpoch, h.BaseSequence, known.Epoch(), known.LastSequence())
}

// isRetry reports whether a batch repeats one that is stored or in flight. mu is held.
func (m *Machine) isRetry(h *record.Header) bool {
	if h.ProducerID < 0 {
		return false
	}
	original, _ := m.producer(h.ProducerID).CheckSequence(h.ProducerEpoch, h.BaseSequence, h.LastSequence())
	return original != nil
}
