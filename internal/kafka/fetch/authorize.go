package fetch

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
)

// authorize gives a read its permit, or excludes it if the client may not read the partition. A missing topic is
// authorized by its name, like an existing one.
func (op *fetchOp) authorize(r *fetchRead) {
	if r.topic == nil && op.byID() {
		return // No topic has that id, and nothing is read.
	}

	name := r.part.Topic
	if r.topic != nil {
		name = r.topic.Name
	}

	r.permit = op.env.Guard.Permit(op.rc.Subject, auth.Read, auth.Topic, name)
	if !r.permit.Given() {
		op.exclude(r, kerr.TopicAuthorizationFailed)
	}
}

// reauthorize refuses the partitions that the client may not read any more, because its user was deleted or the ACLs
// have changed during the wait. If this node's metadata is too stale to decide, the node responds without records, and
// the client looks for the leaders again.
func (op *fetchOp) reauthorize(ctx context.Context) {
	if op.rc.FromPeer {
		return
	}

	kerror := op.checkClient(ctx)
	if kerror != nil {
		op.joinAll()
		for i := range op.reads {
			if r := &op.reads[i]; !r.gone {
				op.exclude(r, kerror)
			}
		}
		return
	}

	policy := op.env.Guard.Policy()
	if policy == op.rc.Policy {
		return
	}

	op.rc.Policy = policy
	for i := range op.reads {
		if r := &op.reads[i]; !r.gone {
			op.authorize(r)
		}
	}
	op.joinAll()
}

// checkClient returns the error for all partitions if the client may read nothing here. It may wait for the latest
// metadata.
func (op *fetchOp) checkClient(ctx context.Context) *kerr.Error {
	switch {
	case op.env.Guard.AwaitCurrentFor(ctx, op.rc.Who) != nil:
		return kerr.NotLeaderForPartition
	case op.env.Guard.Deleted(op.rc.Who):
		return kerr.TopicAuthorizationFailed // The next request ends the connection.
	case op.env.Guard.CheckAccount(op.rc.Who) != nil:
		return kerr.NotLeaderForPartition // The client retries this, with its next token or its new password.
	}
	return nil
}

// exclude answers a partition with an error, and does not read it again.
func (op *fetchOp) exclude(r *fetchRead, why *kerr.Error) {
	op.drop(r)

	r.excluded = true
	r.gone = true
	r.local = nil
	r.err = why
	r.result = noResult()
}
