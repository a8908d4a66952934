package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// FindCoordinator (key 10), 0–6.
//
// v1  key type, error message
// v3  flexible
// v4  many keys, with an error for each (KIP-699)
// v5  as v4 (KIP-890); v6 share groups (KIP-932)
//
// The coordinator of a group is the node that leads the group's partition of __consumer_offsets. The
// first request creates that topic, and waits a little for its leaders. If there are none by then the
// answer is COORDINATOR_NOT_AVAILABLE (15), which clients retry. In proxy mode the answer is the one
// broker that clients see there. Any node forwards their requests to the coordinator.
//
// The same is true for transactional ids, whose topic is __transaction_state.

func init() {
	serve(api{
		key: 10, min: 0, max: 6, handle: handleFindCoordinator,
		access: []need{{auth.Describe, auth.Group}},
		audit:  audit.ReadOnly,
	})
}

// Key types.
const (
	coordinatorGroup       = 0
	coordinatorTransaction = 1
)

func handleFindCoordinator(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.FindCoordinatorRequest)
	resp := kmsg.NewPtrFindCoordinatorResponse()
	keys := req.CoordinatorKeys
	if rc.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	var err error
	allowed := make([]bool, len(keys))
	for i, key := range keys {
		kind := auth.Group
		if req.CoordinatorType == coordinatorTransaction {
			kind = auth.TransactionalID
		}
		allowed[i] = req.CoordinatorType > coordinatorTransaction || b.guard.May(rc.Subject, auth.Describe, kind, key)
	}
	switch {
	case !slices.Contains(allowed, true): // nothing is created for a client that may do nothing
	case req.CoordinatorType == coordinatorGroup:
		waiting, cancel := clock.WithTimeout(ctx, b.env.Clock, b.cfg.AutoCreateWait)
		defer cancel()
		if err = b.coordinators.ensureOffsetsTopic(waiting); err == nil {
			_ = b.env.Cluster.Await(waiting, func() bool {
				return b.view.redirectsClient(rc) || b.coordinators.allKnown(b.coordinators.offsetsPartition, keys)
			})
		}
	case req.CoordinatorType == coordinatorTransaction:
		waiting, cancel := clock.WithTimeout(ctx, b.env.Clock, b.cfg.AutoCreateWait)
		defer cancel()
		if err = b.coordinators.ensureTransactionsTopic(waiting); err == nil {
			_ = b.env.Cluster.Await(waiting, func() bool {
				return b.view.redirectsClient(rc) || b.coordinators.allKnown(b.coordinators.transactionPartition, keys)
			})
		}
	default:
		err = request.Coded(kerr.InvalidRequest, "unknown coordinator key type")
	}
	partitionOf := b.coordinators.offsetsPartition
	if req.CoordinatorType == coordinatorTransaction {
		partitionOf = b.coordinators.transactionPartition
	}
	found := make([]kmsg.FindCoordinatorResponseCoordinator, len(keys))
	for i, key := range keys {
		e := err
		if !allowed[i] {
			if e = kerr.GroupAuthorizationFailed; req.CoordinatorType == coordinatorTransaction {
				e = kerr.TransactionalIDAuthorizationFailed
			}
		}
		b.findCoordinator(rc, partitionOf, key, e, &found[i])
	}
	if rc.Version >= 4 {
		resp.Coordinators = found
		return resp, nil
	}
	c := &found[0]
	resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = c.ErrorCode, c.ErrorMessage, c.NodeID, c.Host, c.Port
	return resp, nil
}

func (b *Broker) findCoordinator(rc *request.Context, partitionOf partitionOf, key string, err error, out *kmsg.FindCoordinatorResponseCoordinator) {
	out.Default()
	out.Key, out.NodeID, out.Port = key, -1, -1
	img := b.env.Cluster.Image()
	node := int32(-1)
	if err == nil {
		node = b.coordinators.coordinatorNode(img, partitionOf(img, key))
		if _, reachable := rc.Mode.Endpoint(img.Nodes[node]); node < 0 || !reachable && !rc.Mode.ProxyMode {
			err = request.Coded(kerr.CoordinatorNotAvailable, kerr.CoordinatorNotAvailable.Description)
		}
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		return
	}
	out.ErrorMessage = kmsg.StringPtr("")
	if rc.Version < 4 {
		out.ErrorMessage = kmsg.StringPtr("NONE") // as in Kafka
	}
	if rc.Mode.ProxyMode {
		out.NodeID, out.Host, out.Port = frontID(img), rc.Mode.Host, rc.Mode.Port
		return
	}
	at, _ := rc.Mode.Endpoint(img.Nodes[node])
	out.NodeID, out.Host, out.Port = node, at.Host, at.Port
}

// partitionOf returns the partition of an internal topic that has a group or a transactional id,
// nil if there is no such topic yet.
type partitionOf func(img *metadata.Image, id string) *metadata.Partition
