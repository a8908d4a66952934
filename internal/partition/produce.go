package partition

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/state"
)

// ProduceResult is the outcome of a Produce.
type ProduceResult struct {
	// BaseOffset is the first record's offset, -1 on error. A duplicate has the offset of the
	// original.
	BaseOffset int64
	// AppendTime is the batch's LogAppendTime in ms, -1 with CreateTime.
	AppendTime int64
	// LogStart is the partition's log start offset, -1 if it is not known.
	LogStart int64
	// Err is nil once the batch is committed and applied here. A *RecordErrors says which records
	// are wrong. An error that matches multiraft.ErrNotLeader says that the batch is certainly not
	// in the log, multiraft.ErrUnknownOutcome that it may be.
	Err error
}

// produceProposal is a batch on its way into the log.
type produceProposal struct {
	state.Batch
	partition *Partition
	lastEnded int64 // the number of the producer's last ended transaction when the batch arrived
	refused   bool  // the batch was rejected before it was proposed
	done      func(ProduceResult)

	delay  Delay
	ticket backlog.Ticket
}

// Done implements multiraft.Proposal.
func (pr *produceProposal) Done(err error) {
	retries := pr.partition.machine.Finish(&pr.Batch, err)
	pr.finish(err)
	for _, retry := range retries {
		retry.(*produceProposal).finish(err)
	}
}

// finish answers, and only then lets waiting batches proceed: done may have to stop those behind a failed one.
func (pr *produceProposal) finish(err error) {
	p := pr.partition
	defer pr.ticket.Release(err == nil)
	if pr.done == nil {
		return
	}

	res := ProduceResult{BaseOffset: noOffset, AppendTime: noTimestamp, LogStart: p.offsets.LogStart(), Err: err}
	if pr.refused {
		res.LogStart = noOffset // as in Kafka
	}
	if err == nil {
		res.BaseOffset = pr.Base
		res.AppendTime = pr.AppendTime
	}
	pr.done(res)
}

// Origin says on whose behalf a batch is written.
type Origin int

const (
	// FromClient is a producer's batch, or one that a node writes for a client, such as a dead-letter record or the
	// offsets of a transaction. It is rejected while the partition is being recovered or restored, because groups may
	// still have committed offsets beyond the end of the log, and would skip it.
	FromClient Origin = iota
	// FromCoordinator is a coordinator's own state. It is accepted during a recovery, which needs it to lower offsets and
	// to end transactions.
	FromCoordinator
)

// AnyTerm is the WriteRequest.Term of a batch that may be written in any term.
const AnyTerm = state.AnyTerm

// WriteRequest asks a partition to append one batch.
type WriteRequest struct {
	// Records holds exactly one batch of version 2. The partition keeps it and changes it in place, so the caller must not
	// use it again.
	Records []byte
	Origin  Origin
	// Term is the only Raft term in which the batch may be written, or AnyTerm. In another term the error is
	// multiraft.ErrNotLeader.
	Term uint64
	// Transaction is nil for a non-transactional batch. If the transaction is not open here yet, its coordinator is asked
	// first. Errors are then also ErrTransaction, and those of ManagerConfig.Join.
	Transaction *Transaction
	// Validation is zero unless the batch was validated against its schemas.
	Validation ValidationResult
	// Delay needs ManagerConfig.Remote, unless it is NoDelay.
	Delay Delay
	// Ticket is zero, unless the batch has waited for the partition's Backlog. The partition releases it.
	Ticket backlog.Ticket
}

// Backlog returns the partition's backlog, for which a caller of Write may wait.
func (p *Partition) Backlog() *backlog.Backlog { return p.backlog }

// Produce is Write for a client's non-transactional batch, in any term.
func (p *Partition) Produce(records []byte, done func(ProduceResult)) {
	p.Write(WriteRequest{Records: records, Origin: FromClient, Term: AnyTerm}, done)
}

// Write validates one batch and enqueues it. Batches get their offsets in the order in which they are enqueued. done may
// be nil (acks=0). It is called exactly once, on any goroutine, possibly before Write returns, and must not block.
func (p *Partition) Write(req WriteRequest, done func(ProduceResult)) {
	err := p.enqueueBatch(&req, done)
	if err == nil {
		return
	}

	defer req.Ticket.Release(false) // after done, as in produceProposal.finish
	if done == nil {
		return
	}

	res := ProduceResult{BaseOffset: noOffset, AppendTime: noTimestamp, LogStart: noOffset, Err: err}
	if _, aboutRecords := errors.AsType[*RecordErrors](err); aboutRecords {
		res.LogStart = p.offsets.LogStart() // As in Kafka, only these errors come with the log start offset.
	}
	done(res)
}

// enqueueBatch does the work of Write. If it returns an error, it neither calls done nor releases the ticket.
func (p *Partition) enqueueBatch(req *WriteRequest, done func(ProduceResult)) error {
	r, err := p.role.Leader()
	if err != nil {
		return err
	}
	if req.Origin == FromClient && p.manager.recovering(p) {
		return errRecovering
	}
	if err := p.manager.writable(p.internal); err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}

	cfg := p.manager.topicConfig(p.topic)
	batch, header, err := p.manager.admit(req.Records, &cfg, req.Transaction, req.Validation.Surveyed)
	if err != nil {
		return err
	}
	class := backlog.Client
	if p.internal || req.Origin == FromCoordinator {
		class = backlog.Coordinator
	}
	if err := p.backlog.Admit(&req.Ticket, class, int64(len(batch))); err != nil {
		return fmt.Errorf("%w (%s-%d)", err, p.topic, p.index)
	}

	pr := &produceProposal{
		partition:      p,
		done:           done,
		delay:          req.Delay,
		ticket:         req.Ticket,
		Records:        batch,
		Header:         header,
		UsesAppendTime: cfg.TimestampType == LogAppendTime,
		Term:           req.Term,
	}
	if req.Delay == ThroughBucket {
		// The batch has waited for the window, so a partition that is behind slows its producers down as usual.
		pr.ticket.Pause()
	}
	if faults := req.Validation.Faults; len(faults) > 0 {
		pr.Refusal = &RecordErrors{Err: ErrInvalidRecord, Records: faults}
	}
	if req.Transaction == nil {
		p.held.propose(r, pr)
		return nil
	}

	pr.Transaction = *req.Transaction
	p.joining.enqueue(r, pr)
	return nil
}
