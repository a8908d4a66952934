package broker

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// LeaveGroup (key 13), 0–5.
//
// v1  throttle time
// v3  many members, with an error for each (KIP-345)
// v4  flexible
// v5  reason (KIP-800)

func init() {
	serve(api{
		key: 13, min: 0, max: 5, handle: handleLeaveGroup,
		access:    []need{{auth.Read, auth.Group}},
		audit:     audit.Logs(audit.MemberRemoved),
		forwarded: true,
	})
}

func handleLeaveGroup(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.LeaveGroupRequest)
	resp := b.leaveGroup(ctx, rc, req)
	if !removesOthers(req.Members) {
		return resp, nil
	}

	for i, m := range req.Members {
		code := resp.ErrorCode
		if i < len(resp.Members) {
			code = cmp.Or(code, resp.Members[i].ErrorCode)
		}

		fields := []any{"group", req.Group, "member", m.MemberID}
		if m.InstanceID != nil {
			fields = append(fields, "instance", *m.InstanceID)
		}
		b.changesOf(rc).result(kerr.ErrorForCode(code), audit.MemberRemoved, fields...)
	}
	return resp, nil
}

// adminLeaveReason is the reason that Java's admin client gives by default.
const adminLeaveReason = "member was removed by an admin"

// removesOthers reports whether a request comes from an administrator. A member that leaves names only itself, by its
// member id.
func removesOthers(members []kmsg.LeaveGroupRequestMember) bool {
	if len(members) != 1 {
		return len(members) > 1
	}
	m := members[0]
	return m.MemberID == "" || m.Reason != nil && *m.Reason == adminLeaveReason
}

func (b *Broker) leaveGroup(ctx context.Context, rc *request.Context, req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	answer, forwarded, err := b.router.routeMember(ctx, rc, req.Group, b.env.RequestTimeout, req)
	if forwarded {
		return answer.(*kmsg.LeaveGroupResponse)
	}

	members := []group.LeaveMember{{Member: req.MemberID}}
	if rc.Version >= 3 {
		members = members[:0]
		for _, m := range req.Members {
			member := group.LeaveMember{Member: m.MemberID, Instance: m.InstanceID}
			if m.Reason != nil {
				member.Reason = *m.Reason
			}
			members = append(members, member)
		}
	}
	var each []error
	if err == nil {
		each, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func([]error, error)) {
			b.coordinators.groups.Leave(req.Group, members, done)
		})
	}
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.Members = []kmsg.LeaveGroupResponseMember{}
	switch {
	case err != nil:
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
	case rc.Version < 3:
		resp.ErrorCode, _ = b.env.Refusal(rc, each[0])
	default:
		for i, m := range members {
			out := kmsg.NewLeaveGroupResponseMember()
			out.MemberID, out.InstanceID = m.Member, m.Instance
			out.ErrorCode, _ = b.env.Refusal(rc, each[i])
			resp.Members = append(resp.Members, out)
		}
	}
	return resp
}
