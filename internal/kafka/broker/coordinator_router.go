package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// coordinatorRouter forwards requests to the nodes of their coordinators. Its route methods have three outcomes:
//
//   - forwarded is true: another node has handled the request, and answer is its response.
//   - err is not nil: the caller reports that error to the client.
//   - Neither: the caller passes the request to this node's coordinator, which may still reject it.
type coordinatorRouter struct {
	env          *request.Env
	guard        *access.Guard
	coordinators *coordinators
}

// errUnreached says that the coordinator has certainly not got a request.
var errUnreached = fmt.Errorf("the coordinator's node can't be reached: %w", group.ErrNotCoordinator)

// routeGroup forwards req to the coordinator of the group id, if that is necessary.
func (cr *coordinatorRouter) routeGroup(
	ctx context.Context, rc *request.Context, may access.Permit, id string, bound time.Duration, req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	if cr.coordinators.groups == nil {
		return nil, false, group.ErrNotAvailable
	}
	return cr.routeToLeader(ctx, rc, may, cr.coordinators.offsetsPartition(cr.env.Cluster.Image(), id), bound, req)
}

// routeMember is routeGroup for the requests of a group's members, which need permission to
// read the group.
func (cr *coordinatorRouter) routeMember(
	ctx context.Context, rc *request.Context, id string, bound time.Duration, req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	may := cr.guard.Permit(rc.Subject, auth.Read, auth.Group, id)
	if !may.Given() {
		return nil, false, kerr.GroupAuthorizationFailed
	}
	return cr.routeGroup(ctx, rc, may, id, bound, req)
}

// routeShareCreation is routeMember for a request that may create a share group.
func (cr *coordinatorRouter) routeShareCreation(
	ctx context.Context, rc *request.Context, id string, req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	if cr.guard.Sees(rc.Subject, auth.Read, auth.Group, id) {
		if len(id) > share.MaxID {
			return nil, false, request.Coded(kerr.InvalidGroupID, fmt.Sprintf("the id of a share group has at most %d bytes", share.MaxID))
		}
	}

	answer, forwarded, err = cr.routeMember(ctx, rc, id, cr.env.RequestTimeout, req)
	if !forwarded && err == nil {
		_, err = cr.env.PresentImage(ctx) // The group's configs and topics may be new.
	}
	return answer, forwarded, err
}

// routeTransaction forwards a request about a transactional id to the coordinator if that
// is necessary.
func (cr *coordinatorRouter) routeTransaction(
	ctx context.Context, rc *request.Context, may access.Permit, id string, req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	if cr.coordinators.transactions == nil {
		return nil, false, txn.ErrNotAvailable
	}
	return cr.routeToLeader(ctx, rc, may, cr.coordinators.transactionPartition(cr.env.Cluster.Image(), id), cr.env.RequestTimeout, req)
}

// routeToLeader forwards req to the leader of p, if that is necessary. p is a partition of an internal topic, or nil if that
// topic does not exist yet. While the leader is unknown or unreachable, it tries again for request.ReachWait.
func (cr *coordinatorRouter) routeToLeader(
	ctx context.Context, rc *request.Context, may access.Permit, p *metadata.Partition, bound time.Duration,
	req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	if p == nil {
		if rc.Mode.ProxyMode && !rc.FromPeer {
			return nil, false, group.ErrNotCoordinator
		}
		return nil, false, nil
	}

	clk := cr.env.Clock
	deadline := clk.Now().Add(request.ReachWait)
	for {
		node, known := cr.env.ForwardTarget(rc, p.Group)
		isLocal := known && node < 0
		if isLocal {
			return nil, false, nil
		}

		err = group.ErrNotAvailable
		if known {
			answer, err = cr.askCoordinator(ctx, rc, may, node, bound, req)
			if err == nil {
				return answer, true, nil
			}
			if err != errUnreached { // The request may have taken effect, so only the client may repeat it.
				return nil, false, err
			}
		}
		if !clk.Now().Before(deadline) {
			return nil, false, err
		}

		pause, stop := clock.After(clk, request.ReachPause)
		interrupted := clock.Select(clk, pause, cr.env.Draining, ctx.Done()) != 0
		stop()
		if interrupted {
			return nil, false, err
		}
	}
}

// askCoordinator forwards a client's request to another node. The error is one that the client can
// be answered with.
func (cr *coordinatorRouter) askCoordinator(
	ctx context.Context, rc *request.Context, may access.Permit, node int32, bound time.Duration, req kmsg.Request,
) (kmsg.Response, error) {
	if rc.Abandoned() {
		return nil, group.ErrNotCoordinator
	}
	limit := cr.env.AcquireGroupCall(kmsg.Key(req.Key()))
	if limit == nil {
		return nil, group.ErrNotAvailable
	}
	defer limit.Release()
	rc.Holder.Add(waits.ForwardedGroupRequests, 1)
	defer rc.Holder.Add(waits.ForwardedGroupRequests, -1)

	ctx, cancel := clock.WithTimeout(ctx, cr.env.Clock, bound)
	g := clock.Group{Clock: cr.env.Clock}
	defer func() { cancel(); g.Wait() }()
	resp, err := request.Wait(cr.env, ctx, bound, func(done func(kmsg.Response, error)) {
		g.Go(func() { done(cr.env.AskPeerAs(ctx, rc, may, node, req)) })
	})
	if err == nil {
		return resp, nil
	}
	cr.env.Logger.Debug("a group's coordinator did not answer", "node", node, "key", rc.Key, "error", err)
	if errors.Is(err, transport.ErrPeerDown) || errors.Is(err, transport.ErrPeerUnknown) {
		return nil, errUnreached
	}
	return nil, group.ErrNotCoordinator // the client looks for the coordinator, and tries again
}

// routeOneGroup is routeGroup for an API whose requests name many groups: req names
// this group alone, and groups returns the groups of the answer.
func routeOneGroup[G any](
	cr *coordinatorRouter, ctx context.Context, rc *request.Context, may access.Permit, id string, req kmsg.Request,
	groups func(kmsg.Response) []G,
) (answer *G, forwarded bool, err error) {
	resp, forwarded, err := cr.routeGroup(ctx, rc, may, id, cr.env.RequestTimeout, req)
	if !forwarded {
		return nil, false, err
	}

	got := groups(resp)
	if len(got) != 1 {
		return nil, false, kerr.UnknownServerError
	}
	return &got[0], true, nil
}
