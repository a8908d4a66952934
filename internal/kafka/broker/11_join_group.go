package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// JoinGroup (key 11), 0–9.
//
// v1  rebalance timeout (KIP-62)
// v2  throttle time
// v4  a new member first gets an id, and then joins with it (KIP-394)
// v5  static members (KIP-345)
// v6  flexible
// v7  protocol type in the answer, null names in errors
// v8  reason (KIP-800)
// v9  a static leader that rejoins may skip the assignment (KIP-814)
//
// The answer comes when the new generation is committed. That takes as long as the members'
// rebalance timeout, at most.

func init() {
	serve(api{
		key: 11, min: 0, max: 9, handle: handleJoinGroup,
		access:    []need{{auth.Read, auth.Group}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func handleJoinGroup(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.JoinGroupRequest)
	bound := joinBound(req.RebalanceTimeoutMillis)
	answer, forwarded, err := b.router.routeMember(ctx, rc, req.Group, bound, req)
	if forwarded {
		return b.env.ReserveBuilt(ctx, rc, answer, joinedBytes(answer.(*kmsg.JoinGroupResponse)))
	}

	result := group.JoinResult{Generation: -1}
	if err == nil {
		join := group.JoinRequest{
			Group: req.Group, Member: req.MemberID, Instance: req.InstanceID, ClientID: rc.Client(), ClientHost: rc.Host(),
			SessionTimeout: req.SessionTimeoutMillis, RebalanceTimeout: req.RebalanceTimeoutMillis, ProtocolType: req.ProtocolType,
			RequireMemberID: rc.Version >= 4, CanSkipAssignment: rc.Version >= 9,
		}
		if req.Reason != nil {
			join.Reason = *req.Reason
		}
		if rc.Version < 1 {
			join.RebalanceTimeout = -1
		}
		for _, p := range req.Protocols {
			join.Protocols = append(join.Protocols, group.Protocol{Name: p.Name, Metadata: p.Metadata})
		}
		result, err = request.Wait(b.env, ctx, bound, func(done func(group.JoinResult, error)) {
			b.coordinators.groups.Join(join, done)
		})
		if err != nil {
			result.Generation = -1
		}
	}
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode, _ = b.env.Refusal(rc, err)
	resp.Generation, resp.LeaderID, resp.MemberID, resp.SkipAssignment = result.Generation, result.Leader, result.Member, result.SkipAssignment
	resp.Protocol = nullSince(rc, 7, result.Protocol)
	if result.ProtocolType != "" {
		resp.ProtocolType = &result.ProtocolType
	}
	resp.Members = make([]kmsg.JoinGroupResponseMember, 0, len(result.Members))
	for _, m := range result.Members {
		out := kmsg.NewJoinGroupResponseMember()
		out.MemberID, out.InstanceID, out.ProtocolMetadata = m.ID, m.Instance, m.Metadata
		resp.Members = append(resp.Members, out)
	}
	return resp, b.env.Reserve(ctx, rc, int64(joinedBytes(resp))) // Until it is encoded, it shares the group's memory.
}

// joinedBytes estimates the memory of the members in the answer to the group's leader.
func joinedBytes(resp *kmsg.JoinGroupResponse) (n int) {
	for i := range resp.Members {
		m := &resp.Members[i]
		n += itemBytes + len(m.MemberID) + lenOf(m.InstanceID) + len(m.ProtocolMetadata)
	}
	return n
}
