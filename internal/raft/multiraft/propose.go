package multiraft

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// A proposal goes through these steps:
//
//  1. Enqueue, ProposeConfChange and Confirm accept it, and the shard queues it.
//  2. propose, proposeConf and proposeConfirm make entries of it and give them to raft.
//  3. bind learns index and term of those entries from the Ready that follows, and adds a waiter
//     for each.
//  4. The applier answers the waiter.

// prepared is an entry that was proposed to raft and has no index yet.
type prepared struct {
	bound []Proposal // that the state machine has put into the entry
	size  int64
}

// errConfDropped is the answer to a membership change that raft did not take.
var errConfDropped = errors.New("another membership change is under way")

type confProposal struct {
	cc   *raftpb.ConfChangeV2
	done func(error)
}

// confWaiter waits for the membership change that has this data in the log.
type confWaiter struct {
	data []byte
	done func(error)
}

// Enqueue offers a proposal. It never blocks. p.Done is called with the outcome.
func (r *Replica) Enqueue(p Proposal) {
	v := r.view.Load()
	switch {
	case r.fenced.Load():
		p.Done(ErrFenced)
		return
	case !v.isLeader:
		p.Done(r.notLeader())
		return
	}

	// An empty queue takes a proposal of any size, which could otherwise never succeed.
	size := int64(p.Size())
	queued := r.queuedBytes.Add(size)
	othersQueued := queued > size
	if othersQueued && queued > r.svc.cfg.MaxQueuedBytes && !isAdmitted(p) {
		r.queuedBytes.Add(-size)
		p.Done(ErrOverloaded)
		return
	}

	r.shard.post(event{replica: r, kind: evPropose, proposal: p})
}

func isAdmitted(p Proposal) bool {
	a, ok := p.(AdmittedProposal)
	return ok && a.Admitted()
}

// RawProposal is a proposal of complete entry data, for state machines that take it as it is.
type RawProposal struct {
	Data   []byte
	OnDone func(error)
}

// Size implements Proposal.
func (p *RawProposal) Size() int { return len(p.Data) }

// Done implements Proposal.
func (p *RawProposal) Done(err error) { p.OnDone(err) }

// Propose puts data into the log and waits until it is committed and applied here. An error
// matching ErrNotLeader means that it is certainly not in the log, and names the leader if it is
// known. ErrUnknownOutcome means that it may be; this is also the error if ctx ends first.
func (r *Replica) Propose(ctx context.Context, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	done := make(chan error, 1)
	r.Enqueue(&RawProposal{Data: data, OnDone: func(err error) { done <- err }})
	return r.awaitAnswer(ctx, done)
}

// awaitAnswer returns a proposal's answer from done, or ErrUnknownOutcome if ctx ends first.
func (r *Replica) awaitAnswer(ctx context.Context, done chan error) error {
	answer, err := clock.Recv(r.svc.cfg.Clock, ctx, done)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return answer
}

// Confirm puts an empty entry into the log, and calls done with nil once it is committed and
// applied here. done must not block. Errors are those of Propose.
//
// Its purpose is that a majority remembers the current configuration after a power cut of all nodes. Otherwise the
// nodes could start with an earlier one, and need the votes of replicas that have been deleted since. A commit index is
// not written to disk by itself, only together with entries. So writing the entry makes a majority store a commit index
// that covers the current configuration.
func (r *Replica) Confirm(done func(error)) {
	enqueue := func() { r.confirms = append(r.confirms, done) }
	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: done})
}

// ProposeConfChange puts a membership change into the log, and calls done once it is applied here.
// Only one change may be under way at a time: raft replaces a second one by an empty entry, and
// done gets an error.
func (r *Replica) ProposeConfChange(cc *raftpb.ConfChangeV2, done func(error)) {
	enqueue := func() { r.confQueue = append(r.confQueue, confProposal{cc: cc, done: done}) }
	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: done})
}

// AddLearner adds a replica that receives the log and does not vote, and waits until the change is
// committed. A replica that is already a member stays as it is. In particular a voter stays a
// voter, because the Raft group may need its vote for a majority.
func (r *Replica) AddLearner(ctx context.Context, replica uint64, node int32) error {
	cc := &raftpb.ConfChangeV2{
		Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(replica)}},
		Context: binary.AppendVarint(nil, int64(node)),
	}

	done := make(chan error, 1)
	answered := func(err error) { done <- err }
	enqueue := func() {
		if r.view.Load().ready && r.isMember(replica) {
			answered(nil)
			return
		}
		r.confQueue = append(r.confQueue, confProposal{cc: cc, done: answered})
	}

	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: answered})
	return r.awaitAnswer(ctx, done)
}

// canPropose says whether a proposal is queued, and nothing but admission control could hold it back.
func (r *Replica) canPropose() bool {
	v := r.view.Load()
	if len(r.queue) == 0 || !v.ready || r.held() {
		return false
	}

	pipelineFull := r.waiters.unapplied() >= r.svc.cfg.MaxUnappliedBytes
	if pipelineFull || r.pipeline(v.term).gathers() {
		return false
	}

	givesUpLeadership := r.resigning != nil || r.rn.BasicStatus().LeadTransferee != raft.None
	return !givesUpLeadership
}

// propose merges queued proposals into entries until the queue is empty or MaxUnappliedBytes is
// reached. Proposals whose entry raft drops stay at the head of the queue (rule 18). If this
// replica does not lead any more, the queued proposals fail: they are certainly in no log.
func (r *Replica) propose() {
	if len(r.queue) == 0 {
		return
	}
	if v := r.view.Load(); !v.isLeader {
		r.failQueue(r.notLeader())
		return
	}

	// The entries of this loop have no waiters until the next Ready, so canPropose does not count them.
	budget := r.svc.cfg.MaxUnappliedBytes - r.waiters.unapplied()
	for budget > 0 && r.canPropose() {
		admitted := r.admit()
		if !admitted {
			return
		}

		size, dropped := r.proposeEntry()
		if dropped {
			return
		}
		budget -= size
	}
}

// proposeEntry has the state machine make one entry from the head of the queue, and gives it to raft. It returns the
// entry's size, which is 0 if the proposals needed no entry, and whether raft has dropped it.
func (r *Replica) proposeEntry() (size int64, dropped bool) {
	data, bound, taken := r.sm.Prepare(r.view.Load().term, r.queue, r.svc.cfg.MaxEntryBytes)
	if len(data) == 0 {
		r.dequeue(taken, nil)
		return 0, false
	}

	if err := r.proposeData(raftpb.EntryNormal, data); err != nil {
		r.sm.Abort()
		// Only the proposals in the entry stay queued. Prepare has answered the others.
		r.dequeue(taken, bound)
		return 0, true
	}

	size = int64(len(data))
	// bound may share the array of the queue, which dequeue overwrites.
	r.prepared = append(r.prepared, prepared{bound: slices.Clone(bound), size: size})
	r.shard.admission.Proposed(&r.flow, size, r.shard.now)
	r.dequeue(taken, nil)
	return size, false
}

// admit asks admission control whether the next entry may be proposed now. If not, the shard processes the replica
// again when it is its turn.
func (r *Replica) admit() bool {
	if r.flushing {
		return true
	}

	expectedSize := min(r.queuedBytes.Load(), int64(r.svc.cfg.MaxEntryBytes))
	return r.shard.admission.Admit(&r.flow, expectedSize)
}

// dequeue removes the first taken proposals from the queue, and puts keep back at its head.
func (r *Replica) dequeue(taken int, keep []Proposal) {
	var size int64
	for _, p := range r.queue[:taken] {
		size += int64(p.Size())
	}
	for _, p := range keep {
		size -= int64(p.Size())
	}

	r.queuedBytes.Add(-size)
	r.queue = slices.Replace(r.queue, 0, taken, slices.Clone(keep)...)
}

// proposeConf proposes the next membership change. It waits until the term's no-op is applied, as
// all proposals do. Until the no-op is committed an entry of an older leader may still take the
// index, and the change's waiter could not be told that the change is lost (waiterList.add).
func (r *Replica) proposeConf() {
	v := r.view.Load()
	if len(r.confQueue) == 0 || v.awaitsNoop() {
		return
	}

	p := r.confQueue[0]
	r.confQueue = slices.Delete(r.confQueue, 0, 1)

	if !v.isLeader {
		p.done(r.notLeader())
		return
	}
	if err := r.impossible(p.cc); err != nil {
		p.done(fmt.Errorf("the membership change can't be carried out: %w", err))
		return
	}
	if r.needsFenced(p.cc) {
		p.done(errNeedsFenced)
		return
	}

	data, err := encodeConfChange(p.cc)
	if err == nil {
		err = r.proposeData(raftpb.EntryConfChangeV2, data)
	}
	if err != nil {
		p.done(r.notLeader())
		return
	}
	r.confWaiters = append(r.confWaiters, confWaiter{data: data, done: p.done})
}

// proposeConfirm proposes one empty entry for all callers of Confirm that wait for one.
func (r *Replica) proposeConfirm() {
	if len(r.confirms) == 0 || r.confirming != nil {
		return
	}

	v := r.view.Load()
	if v.awaitsNoop() {
		return
	}
	if !v.isLeader {
		r.failConfirms(r.notLeader())
		return
	}

	if err := r.rn.Propose(nil); err != nil {
		r.failConfirms(r.notLeader())
		return
	}

	confirms := r.confirms
	r.confirms = nil
	r.confirming = func(err error) {
		for _, done := range confirms {
			done(err)
		}
	}
}

// bind adds a waiter for each entry that this replica has proposed. Raft has given the entries
// their index and term by now. Every proposal is followed by a Ready before anything else is
// stepped, so the new entries appear here in the order in which they were proposed.
func (r *Replica) bind(entries []*raftpb.Entry) {
	for i := range entries {
		allBound := len(r.prepared) == 0 && len(r.confWaiters) == 0 && r.confirming == nil
		if allBound {
			return
		}
		r.bindEntry(entries[i])
	}

	// A membership change whose waiter is left over is not among the entries: raft has put an empty
	// entry in its place.
	r.failConfWaiters(errConfDropped)
}

// bindEntry makes the oldest proposed request of the entry's kind, if there is one, a waiter for the entry.
func (r *Replica) bindEntry(e *raftpb.Entry) {
	isConfChange := e.GetType() != raftpb.EntryNormal
	isData := !isConfChange && len(e.Data) > 0
	isEmpty := !isConfChange && len(e.Data) == 0

	w := waiter{index: e.GetIndex(), term: e.GetTerm()}
	switch {
	case isData && len(r.prepared) > 0:
		w.bound = r.prepared[0].bound
		w.size = r.prepared[0].size
		r.prepared = slices.Delete(r.prepared, 0, 1)
	case isConfChange && len(r.confWaiters) > 0 && bytes.Equal(e.Data, r.confWaiters[0].data):
		// The data is compared because raft proposes changes of its own: it may leave a joint
		// configuration by itself.
		w.single = r.confWaiters[0].done
		r.confWaiters = slices.Delete(r.confWaiters, 0, 1)
	case isEmpty && r.confirming != nil:
		w.single = r.confirming
		r.confirming = nil
	default:
		return
	}
	r.waiters.add(w)
}

func (r *Replica) failConfWaiters(err error) {
	for _, w := range r.confWaiters {
		w.done(err)
	}
	r.confWaiters = nil
}

func (r *Replica) failQueue(err error) {
	queue := r.queue
	r.queue = nil
	for _, p := range queue {
		r.queuedBytes.Add(-int64(p.Size()))
		p.Done(err)
	}
}

func (r *Replica) failConfQueue(err error) {
	for _, p := range r.confQueue {
		p.done(err)
	}
	r.confQueue = nil
}

func (r *Replica) failConfirms(err error) {
	for _, done := range r.confirms {
		done(err)
	}
	r.confirms = nil
}

// failAll answers all waiters, because the replica takes no part any more. It may be called again.
func (r *Replica) failAll(err error) {
	r.announceDeparture()
	if v := r.view.Load(); v.leader != raft.None || v.isLeader {
		r.publish(&view{term: v.term, leaderNode: noNode})
		if v.isLeader {
			r.sm.LeaderLost(v.term)
		}
	}

	// These requests are in no log, so they have certainly failed.
	r.shard.admission.Abandon(&r.flow)
	r.failQueue(err)
	r.reads.fail(err)
	r.failConfQueue(err)
	r.failConfirms(err)

	// Raft has these, and may have sent them to other replicas.
	if r.confirming != nil {
		r.confirming(ErrUnknownOutcome)
		r.confirming = nil
	}
	r.failConfWaiters(ErrUnknownOutcome)

	for _, cp := range r.checkpoints {
		if cp.done != nil {
			cp.done(err)
		}
	}
	r.checkpoints = nil

	// A panic between Propose and the Ready that follows leaves proposals without an index.
	for _, p := range r.prepared {
		w := waiter{bound: p.bound}
		w.done(ErrUnknownOutcome)
	}
	r.prepared = nil

	// The applier may have fenced the replica, and answered all waiters, while the shard was adding
	// some. No more are added from here on.
	r.waiters.abandon()
	r.releaseBacklog()
}
