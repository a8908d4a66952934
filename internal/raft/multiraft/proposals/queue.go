package proposals

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// Queue holds each request for a log entry until raft has numbered its entry. There are three kinds: proposals of data,
// membership changes, and confirmations, which are empty entries. Each kind keeps its order.
//
// Only the shard uses a Queue, except for Reserve, Release and Bytes. The zero value is an empty queue.
type Queue struct {
	// Invariant: bytes is the size of data, and of the proposals that are reserved and still on their way to Add.
	bytes atomic.Int64

	// These requests are not proposed yet, so they are certainly in no log.
	data     []Proposal
	changes  []Change
	confirms []func(error)

	// Raft has these, and they get their indexes from the next Ready (Bind).
	proposedData    []proposedEntry
	proposedChanges []proposedChange
	proposedConfirm func(error) // answers all callers that share the entry; nil: there is none

	// written is the index that this replica last acknowledged to itself as a leader, after a write of its log. It may
	// be from an earlier term, so it is only a hint for Gathers.
	written uint64
	urgency Urgency
}

// Change is a request for a membership change.
type Change struct {
	Conf *raftpb.ConfChangeV2
	Done func(error)
}

// proposedEntry is an entry with data that has no index yet.
type proposedEntry struct {
	bound []Proposal // that the state machine has put into the entry
	size  int64
}

// proposedChange waits for the membership change that has this data in the log.
type proposedChange struct {
	data []byte
	done func(error)
}

// errChangeDropped is the answer to a membership change that raft did not take.
var errChangeDropped = errors.New("another membership change is under way")

// Reserve counts a proposal's bytes. Either Add or Release must follow.
func (q *Queue) Reserve(p Proposal) { q.bytes.Add(int64(p.Size())) }

// Release undoes Reserve.
func (q *Queue) Release(p Proposal) { q.bytes.Add(-int64(p.Size())) }

// Bytes returns the size of the proposals that are reserved, and in no entry yet.
func (q *Queue) Bytes() int64 { return q.bytes.Load() }

// Add queues a reserved proposal.
func (q *Queue) Add(p Proposal) { q.data = append(q.data, p) }

// AddChange queues a membership change.
func (q *Queue) AddChange(c Change) { q.changes = append(q.changes, c) }

// AddConfirm queues a request for an empty entry.
func (q *Queue) AddConfirm(done func(error)) { q.confirms = append(q.confirms, done) }

// HasData says whether a proposal of data is queued.
func (q *Queue) HasData() bool { return len(q.data) > 0 }

// HasChange says whether a membership change is queued.
func (q *Queue) HasChange() bool { return len(q.changes) > 0 }

// ConfirmDue says whether an empty entry is requested, and the previous one has its index.
func (q *Queue) ConfirmDue() bool { return len(q.confirms) > 0 && q.proposedConfirm == nil }

// Busy says whether the queue has a request that HasData does not report.
func (q *Queue) Busy() bool {
	return q.HasChange() || len(q.confirms) > 0 || q.awaitsIndex()
}

func (q *Queue) awaitsIndex() bool {
	return len(q.proposedData) > 0 || len(q.proposedChanges) > 0 || q.proposedConfirm != nil
}

// Data returns the queued proposals, from which the state machine makes the next entry. The slice is valid until the
// queue changes.
func (q *Queue) Data() []Proposal { return q.data }

// Proposed removes the first taken proposals. Raft has got an entry of size bytes with those in bound.
func (q *Queue) Proposed(taken int, bound []Proposal, size int64) {
	// bound may share the array of the queue, which Remove overwrites.
	q.proposedData = append(q.proposedData, proposedEntry{bound: slices.Clone(bound), size: size})
	q.Remove(taken, nil)
}

// Remove removes the first taken proposals, and puts keep back at the head. The caller has answered the others.
func (q *Queue) Remove(taken int, keep []Proposal) {
	var size int64
	for _, p := range q.data[:taken] {
		size += int64(p.Size())
	}
	for _, p := range keep {
		size -= int64(p.Size())
	}

	q.bytes.Add(-size)
	q.data = slices.Replace(q.data, 0, taken, slices.Clone(keep)...)
}

// TakeChange removes the next membership change. The caller answers it, or calls ProposedChange.
func (q *Queue) TakeChange() Change {
	c := q.changes[0]
	q.changes = slices.Delete(q.changes, 0, 1)
	return c
}

// ProposedChange says that raft has got a membership change as an entry with data.
func (q *Queue) ProposedChange(c Change, data []byte) {
	q.proposedChanges = append(q.proposedChanges, proposedChange{data: data, done: c.Done})
}

// ProposedConfirm says that raft has got an empty entry, which serves all queued confirmations.
func (q *Queue) ProposedConfirm() {
	confirms := q.confirms
	q.confirms = nil
	q.proposedConfirm = func(err error) {
		for _, done := range confirms {
			done(err)
		}
	}
}

// Bind moves the proposed requests to waiters, with index and term of their entries. Every proposal is followed by a
// Ready before anything else is stepped, so the new entries appear here in the order in which they were proposed.
func (q *Queue) Bind(entries []*raftpb.Entry, waiters *Waiters) {
	for _, e := range entries {
		if !q.awaitsIndex() {
			return
		}
		q.bindEntry(e, waiters)
	}

	// A membership change that is left over is not among the entries: raft has put an empty entry in its place.
	q.failProposedChanges(errChangeDropped)
}

// bindEntry makes the oldest proposed request of the entry's kind, if there is one, a waiter for the entry.
func (q *Queue) bindEntry(e *raftpb.Entry, waiters *Waiters) {
	isChange := e.GetType() != raftpb.EntryNormal
	isData := !isChange && len(e.Data) > 0
	isEmpty := !isChange && len(e.Data) == 0

	w := waiter{index: e.GetIndex(), term: e.GetTerm()}
	switch {
	case isData && len(q.proposedData) > 0:
		w.bound = q.proposedData[0].bound
		w.size = q.proposedData[0].size
		q.proposedData = slices.Delete(q.proposedData, 0, 1)
	case isChange && len(q.proposedChanges) > 0 && bytes.Equal(e.Data, q.proposedChanges[0].data):
		// The data is compared because raft proposes changes of its own: it may leave a joint configuration by itself.
		w.single = q.proposedChanges[0].done
		q.proposedChanges = slices.Delete(q.proposedChanges, 0, 1)
	case isEmpty && q.proposedConfirm != nil:
		w.single = q.proposedConfirm
		q.proposedConfirm = nil
	default:
		return
	}
	waiters.add(w)
}

// FailData answers the queued proposals of data.
func (q *Queue) FailData(err error) {
	data := q.data
	q.data = nil
	for _, p := range data {
		q.Release(p)
		p.Done(err)
	}
}

// FailChanges answers the queued membership changes.
func (q *Queue) FailChanges(err error) {
	for _, c := range q.changes {
		c.Done(err)
	}
	q.changes = nil
}

// FailConfirms answers the queued confirmations.
func (q *Queue) FailConfirms(err error) {
	for _, done := range q.confirms {
		done(err)
	}
	q.confirms = nil
}

// Abandon answers the proposed requests with ErrUnknownOutcome, because raft may have sent them to other replicas.
// There are any only if the replica was fenced between a proposal and the Ready that follows.
func (q *Queue) Abandon() {
	if q.proposedConfirm != nil {
		q.proposedConfirm(ErrUnknownOutcome)
		q.proposedConfirm = nil
	}
	q.failProposedChanges(ErrUnknownOutcome)

	for _, e := range q.proposedData {
		w := waiter{bound: e.bound}
		w.done(ErrUnknownOutcome)
	}
	q.proposedData = nil
}

func (q *Queue) failProposedChanges(err error) {
	for _, c := range q.proposedChanges {
		c.done(err)
	}
	q.proposedChanges = nil
}
