package multiraft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
)

// A proposal goes through these steps:
//
//  1. Enqueue, ProposeConfChange and Confirm accept it, and the shard queues it.
//  2. propose, proposeConf and proposeConfirm make entries of it and give them to raft.
//  3. proposals.Queue learns index and term of those entries from the Ready that follows, and adds a waiter
//     for each.
//  4. The applier answers the waiter.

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

	reserved := r.queue.Reserve(p, r.svc.cfg.MaxQueuedBytes)
	if !reserved {
		p.Done(ErrOverloaded)
		return
	}

	r.shard.post(event{replica: r, kind: evPropose, proposal: p})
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
	return awaitAnswer(ctx, r.svc.cfg.Clock, done)
}

// awaitAnswer returns a proposal's answer from done, or ErrUnknownOutcome if ctx ends first.
func awaitAnswer(ctx context.Context, c clock.Clock, done chan error) error {
	answer, err := clock.Recv(c, ctx, done)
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
	enqueue := func() { r.queue.AddConfirm(done) }
	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: done})
}

// ConfirmWithout is like Confirm, and also informs the leader that another replica is fenced. Raft counts that replica
// as active for a while yet. So for some election timeouts the leader refuses to propose a configuration that has no
// majority without it. Changes that were proposed earlier precede Confirm's empty entry in the log.
func (r *Replica) ConfirmWithout(fenced uint64, done func(error)) {
	r.shard.post(event{replica: r, kind: evFunc, refuse: done, fn: func() {
		r.followers.Fenced(fenced, r.tickCount)
		r.queue.AddConfirm(done)
	}})
}

// ProposeConfChange puts a membership change into the log, and calls done once it is applied here.
// Only one change may be under way at a time: raft replaces a second one by an empty entry, and
// done gets an error.
func (r *Replica) ProposeConfChange(cc *raftpb.ConfChangeV2, done func(error)) {
	enqueue := func() { r.queue.AddChange(proposals.Change{Conf: cc, Done: done}) }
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
		if r.view.Load().ready && r.confs.Has(replica) {
			answered(nil)
			return
		}
		r.queue.AddChange(proposals.Change{Conf: cc, Done: answered})
	}

	r.shard.post(event{replica: r, kind: evFunc, fn: enqueue, refuse: answered})
	return awaitAnswer(ctx, r.svc.cfg.Clock, done)
}

// canPropose says whether a proposal is queued, and nothing but admission control could hold it back.
func (r *Replica) canPropose() bool {
	v := r.view.Load()
	if !r.queue.HasData() || !v.ready || r.shard.pauses(r.sm) {
		return false
	}

	pipelineFull := r.waiters.Unapplied() >= r.svc.cfg.MaxUnappliedBytes
	if pipelineFull {
		return false
	}

	gathers := r.queue.Gathers(proposals.Pipeline{
		Entries:   r.waiters.Count(),
		LastIndex: r.waiters.LastIndex(v.term),
		Applying:  r.journal.Applied() < r.journal.Commit(),
	})
	if gathers {
		return false
	}

	givesUpLeadership := r.succession.Resigning() || r.rn.BasicStatus().LeadTransferee != raft.None
	return !givesUpLeadership
}

// propose merges queued proposals into entries until the queue is empty or MaxUnappliedBytes is
// reached. Proposals whose entry raft drops stay at the head of the queue (rule 18). If this
// replica does not lead any more, the queued proposals fail: they are certainly in no log.
func (r *Replica) propose() {
	if !r.queue.HasData() {
		return
	}
	if v := r.view.Load(); !v.isLeader {
		r.queue.FailData(r.notLeader())
		return
	}

	// The entries of this loop have no waiters until the next Ready, so canPropose does not count them.
	budget := r.svc.cfg.MaxUnappliedBytes - r.waiters.Unapplied()
	for budget > 0 && r.canPropose() {
		expectedSize := min(r.queue.Bytes(), int64(r.svc.cfg.MaxEntryBytes))
		admitted := !r.queue.NeedsAdmission() || r.shard.admission.Admit(&r.flow, expectedSize)
		if !admitted {
			return // the shard processes the replica again when it is its turn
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
	data, bound, taken := r.sm.Prepare(r.view.Load().term, r.queue.Data(), r.svc.cfg.MaxEntryBytes)
	if len(data) == 0 {
		r.queue.Remove(taken, nil)
		return 0, false
	}

	if err := r.proposeData(raftpb.EntryNormal, data); err != nil {
		r.sm.Abort()
		// Only the proposals in the entry stay queued. Prepare has answered the others.
		r.queue.Remove(taken, bound)
		return 0, true
	}

	size = int64(len(data))
	r.queue.Proposed(taken, bound, size)
	r.shard.admission.Proposed(&r.flow, size, r.shard.now)
	return size, false
}

// flush proposes the queued proposals at once, without the waits that urgency skips.
func (r *Replica) flush(urgency proposals.Urgency) {
	if r.queue.HasData() {
		r.queue.SetUrgency(urgency)
		r.process()
		r.queue.SetUrgency(proposals.Normal)
	}
}

var errNeedsFenced = errors.New("the membership change needs the vote of a fenced replica")

// proposeConf proposes the next membership change. It waits until the term's no-op is applied, as
// all proposals do. Until the no-op is committed an entry of an older leader may still take the
// index, and the change's waiter could not be told that the change is lost (proposals.Waiters).
func (r *Replica) proposeConf() {
	v := r.view.Load()
	if !r.queue.HasChange() || v.awaitsNoop() {
		return
	}

	change := r.queue.TakeChange()
	if !v.isLeader {
		change.Done(r.notLeader())
		return
	}
	after, err := r.confs.After(change.Conf)
	if err != nil {
		change.Done(fmt.Errorf("the membership change can't be carried out: %w", err))
		return
	}
	if r.followers.NeedsFenced(r.observeFollowers(), after.Voters[0]) {
		change.Done(errNeedsFenced)
		return
	}

	data, err := membership.Encode(change.Conf)
	if err == nil {
		err = r.proposeData(raftpb.EntryConfChangeV2, data)
	}
	if err != nil {
		change.Done(r.notLeader())
		return
	}
	r.queue.ProposedChange(change, data)
}

// proposeConfirm proposes one empty entry for all callers of Confirm that wait for one.
func (r *Replica) proposeConfirm() {
	if !r.queue.ConfirmDue() {
		return
	}

	v := r.view.Load()
	if v.awaitsNoop() {
		return
	}
	if !v.isLeader {
		r.queue.FailConfirms(r.notLeader())
		return
	}

	if err := r.rn.Propose(nil); err != nil {
		r.queue.FailConfirms(r.notLeader())
		return
	}
	r.queue.ProposedConfirm()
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
	r.queue.FailData(err)
	r.reads.Fail(err)
	r.queue.FailChanges(err)
	r.queue.FailConfirms(err)

	r.queue.Abandon()

	r.journal.FailCheckpoints(err)

	// The applier may have fenced the replica, and answered all waiters, while the shard was adding
	// some. No more are added from here on.
	r.waiters.Abandon()
	r.journal.ReleaseBacklog()
}
