package multiraft

import "context"

// driver returns the driver of a replica that has started, for tests that step its shard themselves.
func (r *Replica) driver() *driver { return r.shard.byReplica[r] }

// proposeAndWait proposes data, and returns the outcome, or ErrUnknownOutcome if ctx ends first.
func proposeAndWait(ctx context.Context, r *Replica, data []byte) error {
	done := make(chan error, 1)
	r.Enqueue(&RawProposal{Data: data, OnDone: func(err error) { done <- err }})
	return awaitAnswer(ctx, r.svc.cfg.Clock, done)
}
