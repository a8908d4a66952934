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

// Enqueue offers a proposal. It never blocks. p.Done is called with the outcome, which is nil once the proposal is
// committed and applied here. An error matching ErrNotLeader means that it is certainly not in the log, and names the
// leader if it is known. ErrUnknownOutcome means that it may be in the log.
//
// The queue has no limit, so the caller must bound its proposals that have no outcome yet.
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

	r.queue.Reserve(p)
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

// Confirm puts an empty entry into the log, and calls done with nil once it is committed and
// applied here. done must not block. Errors are those of Enqueue.
//
// Its purpose is that a majority remembers the current configuration after a power cut of all nodes. Otherwise the
// nodes could start with an earlier one, and need the votes of replicas that have been deleted since. A commit index is
// not written to disk by itself, only together with entries. So writing the entry makes a majority store a commit index
// that covers the current configuration.
func (r *Replica) Confirm(done func(error)) {
	r.request(done, func(d *driver) { d.queue.AddConfirm(done) })
}

// ConfirmWithout is like Confirm, and also informs the leader that another replica is fenced. Raft counts that replica
// as active for a while yet. So for some election timeouts the leader refuses to propose a configuration that has no
// majority without it. Changes that were proposed earlier precede Confirm's empty entry in the log.
func (r *Replica) ConfirmWithout(fenced uint64, done func(error)) {
	r.request(done, func(d *driver) {
		d.followers.Fenced(fenced, d.tickCount)
		d.queue.AddConfirm(done)
	})
}

// ProposeConfChange puts a membership change into the log, and calls done once it is applied here.
// Only one change may be under way at a time: raft replaces a second one by an empty entry, and
// done gets an error.
func (r *Replica) ProposeConfChange(cc *raftpb.ConfChangeV2, done func(error)) {
	r.request(done, func(d *driver) { d.queue.AddChange(proposals.Change{Conf: cc, Done: done}) })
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
	r.request(answered, func(d *driver) {
		if d.view.ready && d.confs.Has(replica) {
			answered(nil)
			return
		}
		d.queue.AddChange(proposals.Change{Conf: cc, Done: answered})
	})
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

// canPropose says whether a proposal is queued, and nothing but admission control could hold it back.
func (d *driver) canPropose() bool {
	v := d.view
	if !d.queue.HasData() || !v.ready || d.shard.pauses(d.sm) {
		return false
	}

	pipelineFull := d.replica.waiters.Unapplied() >= d.svc.cfg.MaxUnappliedBytes
	if pipelineFull {
		return false
	}

	gathers := d.queue.Gathers(proposals.Pipeline{
		Entries:   d.replica.waiters.Count(),
		LastIndex: d.replica.waiters.LastIndex(v.term),
		Applying:  d.journal.Applied() < d.journal.Commit(),
	})
	if gathers {
		return false
	}

	givesUpLeadership := d.succession.Resigning() || d.rn.BasicStatus().LeadTransferee != raft.None
	return !givesUpLeadership
}

// propose merges queued proposals into entries until the queue is empty or MaxUnappliedBytes is
// reached. Proposals whose entry raft drops stay at the head of the queue (rule 18). If this
// replica does not lead any more, the queued proposals fail: they are certainly in no log.
func (d *driver) propose() {
	if !d.queue.HasData() {
		return
	}
	if !d.view.isLeader {
		d.queue.FailData(d.replica.notLeader())
		return
	}

	// The entries of this loop have no waiters until the next Ready, so canPropose does not count them.
	budget := d.svc.cfg.MaxUnappliedBytes - d.replica.waiters.Unapplied()
	for budget > 0 && d.canPropose() {
		expectedSize := min(d.queue.Bytes(), int64(d.svc.cfg.MaxEntryBytes))
		admitted := !d.queue.NeedsAdmission() || d.shard.admission.Admit(&d.flow, expectedSize)
		if !admitted {
			return // the shard processes the replica again when it is its turn
		}

		size, dropped := d.proposeEntry()
		if dropped {
			return
		}
		budget -= size
	}
}

// proposeEntry has the state machine make one entry from the head of the queue, and gives it to raft. It returns the
// entry's size, which is 0 if the proposals needed no entry, and whether raft has dropped it.
func (d *driver) proposeEntry() (size int64, dropped bool) {
	data, bound, taken := d.sm.Prepare(d.view.term, d.queue.Data(), d.svc.cfg.MaxEntryBytes)
	if len(data) == 0 {
		d.queue.Remove(taken, nil)
		return 0, false
	}

	if err := d.rn.Step(sharedProposal(d.id, raftpb.EntryNormal, data)); err != nil {
		d.sm.Abort()
		// Only the proposals in the entry stay queued. Prepare has answered the others.
		d.queue.Remove(taken, bound)
		return 0, true
	}

	size = int64(len(data))
	d.queue.Proposed(taken, bound, size)
	d.shard.admission.Proposed(&d.flow, size, d.shard.now)
	return size, false
}

// flush proposes the queued proposals at once, without the waits that urgency skips.
func (d *driver) flush(urgency proposals.Urgency) {
	if d.queue.HasData() {
		d.queue.SetUrgency(urgency)
		d.process()
		d.queue.SetUrgency(proposals.Normal)
	}
}

var errNeedsFenced = errors.New("the membership change needs the vote of a fenced replica")

// proposeConf proposes the next membership change. It waits until the term's no-op is applied, as
// all proposals do. Until the no-op is committed an entry of an older leader may still take the
// index, and the change's waiter could not be told that the change is lost (proposals.Waiters).
func (d *driver) proposeConf() {
	v := d.view
	if !d.queue.HasChange() || v.awaitsNoop() {
		return
	}

	change := d.queue.TakeChange()
	if !v.isLeader {
		change.Done(d.replica.notLeader())
		return
	}
	after, err := d.confs.After(change.Conf)
	if err != nil {
		change.Done(fmt.Errorf("the membership change can't be carried out: %w", err))
		return
	}
	if d.followers.NeedsFenced(d.observeFollowers(), after.Voters[0]) {
		change.Done(errNeedsFenced)
		return
	}

	data, err := membership.Encode(change.Conf)
	if err == nil {
		err = d.rn.Step(sharedProposal(d.id, raftpb.EntryConfChangeV2, data))
	}
	if err != nil {
		change.Done(d.replica.notLeader())
		return
	}
	d.queue.ProposedChange(change, data)
}

// proposeConfirm proposes one empty entry for all callers of Confirm that wait for one.
func (d *driver) proposeConfirm() {
	if !d.queue.ConfirmDue() {
		return
	}

	v := d.view
	if v.awaitsNoop() {
		return
	}
	if !v.isLeader {
		d.queue.FailConfirms(d.replica.notLeader())
		return
	}

	if err := d.rn.Propose(nil); err != nil {
		d.queue.FailConfirms(d.replica.notLeader())
		return
	}
	d.queue.ProposedConfirm()
}

// failAll answers all waiters, because the replica takes no part any more. It may be called again.
func (d *driver) failAll(err error) {
	d.announceDeparture()
	if v := d.view; v.leader != raft.None || v.isLeader {
		d.publish(&view{term: v.term, leaderNode: noNode})
		if v.isLeader {
			d.sm.LeaderLost(v.term)
		}
	}

	// These requests are in no log, so they have certainly failed.
	d.shard.admission.Abandon(&d.flow)
	d.queue.FailData(err)
	d.reads.Fail(err)
	d.queue.FailChanges(err)
	d.queue.FailConfirms(err)

	d.queue.Abandon()

	d.journal.FailCheckpoints(err)

	// The applier may have fenced the replica, and answered all waiters, while the shard was adding
	// some. No more are added from here on.
	d.replica.waiters.Abandon()
	d.journal.ReleaseBacklog()
}
