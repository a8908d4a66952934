package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// request is a request on the leader, from the moment it is queued until it is answered.
type request struct {
	decision *decision
	done     chan struct{}
	once     sync.Once
	answer   *controllerpb.Answer
	err      error
	// abandoned is set when the caller has stopped waiting for the answer. proposed is set when the
	// controller begins to put the command into a batch for the log. Controller.mu guards both.
	abandoned, proposed bool
}

// finish answers a request. If a part of a large request is done, an error says that the outcome is
// unknown.
func (r *request) finish(a *controllerpb.Answer, err error) {
	r.once.Do(func() {
		if err != nil && r.decision.committed > 0 {
			err = unknownOutcome(err)
		}
		r.answer = a
		r.err = err
		close(r.done)
	})
}

func finishAll(requests []*request, err error) {
	for _, r := range requests {
		r.finish(nil, err)
	}
}

// decide queues a request on this node, which must lead, and waits for its outcome. The error
// matches ErrNotLeader, ErrOverloaded or ErrClosed (nothing was done), the context's error (nothing
// was done), or ErrUnknownOutcome.
func (c *Controller) decide(ctx context.Context, d *decision) (*controllerpb.Answer, error) {
	r := &request{decision: d, done: make(chan struct{})}
	if err := c.submit(r); err != nil {
		return nil, err
	}
	if _, err := clock.Recv(c.cfg.Clock, ctx, r.done); err == nil {
		return r.answer, r.err
	}

	proposed := c.abandon(r)
	select {
	case <-r.done: // The answer came as the context ended.
		return r.answer, r.err
	default:
	}
	if proposed {
		return nil, unknownOutcome(ctx.Err())
	}
	return nil, ctx.Err()
}

// submit starts to serve a request. A barrier, as for a login, only needs a read index. So it does not wait in the queue
// while a large request is being decided.
func (c *Controller) submit(r *request) error {
	if r.decision.ask.GetBarrier() == nil {
		defer c.signal()
		return c.enqueue(r)
	}

	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed {
		return ErrClosed
	}
	if status := c.status(); !status.Ready {
		return c.notLeader(status)
	}

	c.group.Load().ReadIndex(func(err error) {
		if err != nil {
			r.finish(nil, err)
			return
		}
		r.finish(&controllerpb.Answer{Index: c.machine.Image().Index}, nil)
	})
	return nil
}

// enqueue appends r to the queue, unless the queue is full or the controller is closed.
func (c *Controller) enqueue(r *request) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return ErrClosed
	}
	if len(c.queue) >= c.cfg.Limits.Queue {
		return fmt.Errorf("controller: %d requests wait: %w", c.cfg.Limits.Queue, multiraft.ErrOverloaded)
	}
	c.queue = append(c.queue, r)
	return nil
}

// abandon records that the caller of r has stopped waiting. It reports whether r may be carried out nevertheless.
func (c *Controller) abandon(r *request) (proposed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	r.abandoned = true
	// Remove the abandoned request now. While the log is stalled, it would otherwise hold memory that no limit
	// accounts for.
	c.queue = slices.DeleteFunc(c.queue, func(queued *request) bool { return queued == r })
	return r.proposed
}

// pending holds requests that wait for the log. First they wait for a read index, by which a quorum
// confirms that this node leads, and then for the commit of their batch.
type pending struct {
	requests []*request          // the batch may hold only the first items of a large request
	batch    *controllerpb.Batch // nil while waiting for the read index
	answered bool                // Raft has reported the outcome, which is err
	err      error
	members  multiraft.Configuration // see readMembers
}

// Step processes the queue as far as possible without waiting. A request takes these phases:
//
//  1. A quorum confirms that this node still leads. Without this, a leader that has lost its
//     majority could append the command to its log. The command would be carried out when the other
//     nodes are back, long after the client was told that it has failed.
//  2. The request is decided from the image, which has everything that was committed before. If
//     nothing has to change, it is answered.
//  3. The commands of all requests go into the log as one batch. The requests are answered once the
//     log has reported the batch's outcome.
//
// Step returns whether more is ready now. It never blocks, and is called by one thread at a time.
func (c *Controller) Step() (more bool) {
	c.mu.Lock()
	last := c.pending
	waitsForRaft := last != nil && !last.answered
	if c.closed || waitsForRaft {
		c.mu.Unlock()
		return false
	}
	c.pending = nil
	c.mu.Unlock()

	switch {
	case last == nil:
		return c.confirm()
	case last.batch == nil && last.err == nil: // A quorum has confirmed that this node leads.
		return c.decideAll(last.requests, last.members)
	default: // The batch has an outcome, or the confirmation has failed.
		c.complete(last)
		return true
	}
}

// confirm takes the requests from the queue and asks a quorum to confirm that this node leads. It
// returns whether Step can go on at once.
func (c *Controller) confirm() (more bool) {
	group := c.group.Load()
	status := c.status()

	c.mu.Lock()
	queue := c.queue
	c.queue = nil
	switch {
	case len(queue) == 0:
		c.mu.Unlock()
		return false
	case !status.Ready:
		c.mu.Unlock()
		finishAll(queue, c.notLeader(status))
		return true
	}
	p := &pending{requests: queue}
	c.pending = p
	c.mu.Unlock()

	group.ReadIndex(func(err error) {
		if err == nil && group.Membership != nil && slices.ContainsFunc(queue, (*request).removesNode) {
			c.readMembers(group, p)
			return
		}
		c.completionOf(p)(err)
	})
	return false
}

func (r *request) isAttemptOf(other *request) bool { return r.decision.id == other.decision.id }

func (r *request) removesNode() bool { return r.decision.ask.GetRemoveNode() != nil }

// beginsBatch reports whether a request must not follow other commands in a batch:
//   - The removal of a node, because the Raft group has not yet adapted its membership to those commands.
//   - The deletion of ACLs, because it may be as large as the image, and nearly fill a message.
func (r *request) beginsBatch() bool { return r.removesNode() || r.decision.ask.GetDeleteAcls() != nil }

// readMembers waits until the metadata log is applied to its end, stores the Raft group's membership in p, and
// completes p. The wait is needed because the log may hold a membership change that promotes a node which the image
// no longer lists as a voter. If that node were removed, the Raft group would need its vote forever.
func (c *Controller) readMembers(group Membership, p *pending) {
	group.Confirm(func(err error) {
		if err != nil {
			c.completionOf(p)(c.notLeader(c.status())) // The outcome is known, because nothing was decided.
			return
		}
		group.Configuration(func(members multiraft.Configuration, err error) {
			p.members = members
			c.completionOf(p)(err)
		})
	})
}

// complete answers the requests in p, once Raft has reported the outcome of their batch or read index. It puts back
// into the queue the requests that must be decided again, because the image has changed in between, and those that
// have items left to decide. The latter go to its end, so that a large request holds up no other for long.
func (c *Controller) complete(p *pending) {
	img := c.machine.Image()
	var again, unfinished []*request
	for _, r := range p.requests {
		switch {
		case errors.Is(p.err, errStale):
			r.decision.rollback()
			again = append(again, r)
		case p.err != nil:
			r.finish(nil, p.err)
		default:
			r.decision.commit(img.Index)
			if !r.decision.finished() {
				unfinished = append(unfinished, r)
				continue
			}
			c.answers.add(r.decision)
			r.finish(r.decision.answer, nil)
		}
	}
	c.requeue(again, unfinished)
}

// requeue puts requests back at the head of the queue, and at its end. A late attempt stays behind its request.
func (c *Controller) requeue(first, last []*request) {
	c.mu.Lock()
	closed := c.closed
	if !closed {
		var others, late []*request
		for _, r := range c.queue {
			if slices.ContainsFunc(last, r.isAttemptOf) {
				late = append(late, r)
			} else {
				others = append(others, r)
			}
		}
		c.queue = slices.Concat(first, others, last, late)
	}
	c.mu.Unlock()

	if closed {
		finishAll(slices.Concat(first, last), unknownOutcome(ErrClosed))
	}
}

// decideAll decides requests, and proposes their commands to the log as one batch. It returns
// whether Step can go on at once.
func (c *Controller) decideAll(requests []*request, members multiraft.Configuration) (more bool) {
	r := newRound(c, c.machine.Image())
	r.members = members
	decided, rest := c.fill(r, requests)
	c.requeue(rest, nil)
	r.requireOldestVersion()

	p := &pending{requests: decided, batch: r.batch}
	if len(r.batch.Commands) == 0 {
		c.complete(p)
		return true
	}

	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		finishAll(decided, ErrClosed)
		return false
	}
	c.pending = p
	c.mu.Unlock()

	proposal, err := c.machine.newProposal(p.batch, c.completionOf(p))
	if err != nil {
		c.completionOf(p)(err)
		return false
	}
	c.group.Load().Enqueue(proposal)
	return false
}

// completionOf returns the callback that stores Raft's outcome in p and wakes the controller.
func (c *Controller) completionOf(p *pending) func(error) {
	return func(err error) {
		c.mu.Lock()
		p.answered = true
		p.err = err
		c.mu.Unlock()
		c.signal()
	}
}

// fill decides requests until the round's batch is full, and returns those that it decided and those that are left.
// Requests that their callers have abandoned are dropped. A second attempt of a request ends the round, because it
// may need the answer to the first one. A request that must begin a batch also ends the round.
func (c *Controller) fill(r *round, queue []*request) (decided, rest []*request) {
	status := c.status()
	taken := map[uuid.UUID]bool{}
	for i, req := range queue {
		d := req.decision
		needsNewBatch := req.beginsBatch() && len(r.batch.Commands) > 0
		if r.full() || taken[d.id] || needsNewBatch {
			return decided, slices.Clip(queue[i:])
		}

		if !c.markProposed(req) {
			req.finish(nil, context.Canceled)
			continue
		}
		if ans := c.answers.lookup(d); ans != nil {
			req.finish(ans, nil)
			continue
		}
		if d.outdated(status.Term) {
			req.finish(nil, c.notLeader(status))
			continue
		}
		// A new mark would lack the items of earlier rounds, and a retry would carry them out again.
		needsMark := (d.again || d.committed > 0) && !d.repeatable()
		if needsMark && r.builder.MayHaveForgotten(d.id) {
			req.finish(nil, errForgotten)
			continue
		}

		r.take(d)
		taken[d.id] = true
		decided = append(decided, req)
	}
	return decided, nil
}

// markProposed records that r may be carried out from now on, even if its caller stops waiting. If the caller has
// stopped already, it records nothing and returns false.
func (c *Controller) markProposed(r *request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if r.abandoned {
		return false
	}
	r.proposed = true
	return true
}

// notLeader returns the error with which a node that is not ready to lead redirects a request.
func (c *Controller) notLeader(s multiraft.Status) error {
	leader := s.LeaderNode
	if s.IsLeader {
		leader = c.cfg.NodeID // This node was elected, and will soon be ready.
	}
	return &multiraft.NotLeaderError{Group: metadata.MetadataGroup, Term: s.Term, LeaderNode: leader}
}
