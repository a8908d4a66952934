package partition

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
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
	p          *Partition
	batch      []byte
	hdr        record.Header
	appendTime bool   // the topic had LogAppendTime when the batch came
	term       uint64 // the only term in which it may be proposed; 0: any
	txn        Transaction
	lastEnded  int64         // the number of the producer's last ended transaction when the batch arrived
	refused    bool          // the batch was rejected before it was proposed
	faults     []RecordError // of its ValidationResult
	done       func(ProduceResult)

	// Under Partition.mu.
	base     int64
	stamp    int64 // append time or -1
	finished bool
	err      error
	joined   []*produceProposal // retries that came before this batch was applied, and share its outcome
}

// Size implements multiraft.Proposal.
func (pr *produceProposal) Size() int { return len(pr.batch) }

// Done implements multiraft.Proposal.
func (pr *produceProposal) Done(err error) {
	pr.p.mu.Lock()
	pr.finished, pr.err = true, err
	joined := pr.joined
	pr.joined = nil
	pr.p.mu.Unlock()
	pr.finish(err)
	for _, j := range joined {
		j.base, j.stamp = pr.base, pr.stamp
		j.finish(err)
	}
}

// finish releases the bytes that reserve has counted, and answers.
func (pr *produceProposal) finish(err error) {
	p := pr.p
	size := int64(len(pr.batch))
	p.inFlightBytes.Add(-size)
	p.m.inFlightBytes.Add(-size)
	if pr.done == nil {
		return
	}
	res := ProduceResult{BaseOffset: -1, AppendTime: -1, LogStart: p.logStart.Load(), Err: err}
	if pr.refused {
		res.LogStart = -1 // as in Kafka
	}
	if err == nil {
		res.BaseOffset, res.AppendTime = pr.base, pr.stamp
	}
	pr.done(res)
}

// Produce validates one batch and enqueues it. Batches get their offsets in the order in which they
// are enqueued. records must hold exactly one batch of version 2. The partition keeps records and
// changes them in place: the caller must not use them again. done may be nil (acks=0). It is called
// exactly once, on any goroutine, possibly before Produce returns, and must not block.
func (p *Partition) Produce(records []byte, done func(ProduceResult)) {
	p.produceIn(0, nil, ValidationResult{}, records, done)
}

// ProduceIn is Produce for a batch that depends on the state that the log had in a term. If this
// replica leads in another term by now, the batch is refused with multiraft.ErrNotLeader.
func (p *Partition) ProduceIn(term uint64, records []byte, done func(ProduceResult)) {
	p.produceIn(term, nil, ValidationResult{}, records, done)
}

// ProduceTransactional is ProduceIn for a batch of a transaction. If the transaction is not open
// here yet, its coordinator is asked first. Errors are also ErrTransaction, and those of
// ManagerConfig.Join.
func (p *Partition) ProduceTransactional(term uint64, t Transaction, records []byte, done func(ProduceResult)) {
	p.produceIn(term, &t, ValidationResult{}, records, done)
}

// produceIn is ProduceIn, and ProduceTransactional if t is not nil.
func (p *Partition) produceIn(term uint64, t *Transaction, v ValidationResult, records []byte, done func(ProduceResult)) {
	fail := func(err error) {
		if done != nil {
			start := int64(-1) // as in Kafka, only errors about records come with the log start
			if records := (*RecordErrors)(nil); errors.As(err, &records) {
				start = p.logStart.Load()
			}
			done(ProduceResult{BaseOffset: -1, AppendTime: -1, LogStart: start, Err: err})
		}
	}
	r := p.raft()
	if err := p.refusal(); err != nil || r == nil {
		if err == nil {
			err = multiraft.ErrStopped
		}
		fail(err)
		return
	}
	if (term == 0 || t != nil) && p.m.recovering(p) { // the recovery needs the coordinators' own writes
		fail(errRecovering)
		return
	}
	if err := p.m.writable(p.internal); err != nil {
		fail(fmt.Errorf("%w: %w", ErrStorage, err))
		return
	}
	cfg := p.m.topicConfig(p.topic)
	batch, hdr, err := p.admit(records, &cfg, t, v.Surveyed)
	if err != nil {
		fail(err)
		return
	}
	if !p.reserve(int64(len(batch))) {
		fail(fmt.Errorf("%w: %s-%d", multiraft.ErrOverloaded, p.topic, p.index))
		return
	}
	pr := &produceProposal{
		p: p, batch: batch, hdr: hdr, appendTime: cfg.TimestampType == LogAppendTime, term: term,
		faults: v.Faults, done: done, base: -1, stamp: -1,
	}
	if t == nil {
		r.Enqueue(pr)
		return
	}
	pr.txn = *t
	p.joining.enqueue(r, pr)
}

// reserve counts bytes against the partition's and the node's limits, and says whether they allow
// it. A partition without batches in flight takes one of any size.
func (p *Partition) reserve(n int64) bool {
	own, node := p.inFlightBytes.Add(n), p.m.inFlightBytes.Add(n)
	l := &p.m.cfg.Limits
	if own > l.PartitionBytes && own > n || node > l.NodeBytes && node > n {
		p.inFlightBytes.Add(-n)
		p.m.inFlightBytes.Add(-n)
		return false
	}
	return true
}
