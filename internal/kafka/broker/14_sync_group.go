package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// SyncGroup (key 14), 0–5.
//
// v1  throttle time
// v3  static members (KIP-345)
// v4  flexible
// v5  protocol type and name, which must be the group's (KIP-559)
//
// The answer comes when the leader's assignment is committed.

func init() {
	serve(api{
		key: 14, min: 0, max: 5, handle: handleSyncGroup,
		access:    []need{{auth.Read, auth.Group}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func handleSyncGroup(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.SyncGroupRequest)
	timeout := joinBound(0) // The request has no rebalance timeout.

	answer, forwarded, err := b.router.routeMember(ctx, rc, req.Group, timeout, req)
	if err != nil {
		return failedSync(b.env, rc, err), nil
	}
	if forwarded {
		assignment := answer.(*kmsg.SyncGroupResponse).MemberAssignment
		return b.env.ReserveBuilt(ctx, rc, answer, len(assignment))
	}

	sync := syncRequestOf(req)
	result, err := request.Wait(b.env, ctx, timeout, func(done func(group.SyncResult, error)) {
		b.coordinators.groups.Sync(sync, done)
	})
	if err != nil {
		return failedSync(b.env, rc, err), nil
	}

	resp := newSyncResponse()
	resp.ProtocolType = &result.ProtocolType
	resp.Protocol = &result.Protocol
	if result.Assignment != nil {
		resp.MemberAssignment = result.Assignment
	}

	// The assignment shares the group's memory until it is encoded, so it is not too late to reserve its size.
	err = b.env.Reserve(ctx, rc, int64(len(resp.MemberAssignment)))
	return resp, err
}

// syncRequestOf translates a request for the coordinator. Only the group's leader sends assignments.
func syncRequestOf(req *kmsg.SyncGroupRequest) group.SyncRequest {
	sync := group.SyncRequest{
		Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: req.InstanceID,
		ProtocolType: req.ProtocolType, Protocol: req.Protocol,
	}
	for _, a := range req.GroupAssignment {
		sync.Assignments = append(sync.Assignments, group.Assignment{Member: a.MemberID, Data: a.MemberAssignment})
	}
	return sync
}

// newSyncResponse returns a response with an empty assignment, since the protocol allows no null there.
func newSyncResponse() *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.MemberAssignment = []byte{}
	return resp
}

func failedSync(env *request.Env, rc *request.Context, err error) *kmsg.SyncGroupResponse {
	resp := newSyncResponse()
	resp.ErrorCode, _ = env.Refusal(rc, err)
	return resp
}
