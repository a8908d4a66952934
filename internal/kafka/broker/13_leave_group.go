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
	members := leavingMembers(rc.Version, req)
	log := b.changesOf(rc, "group", req.Group)
	defer log.end()
	if removesOthers(members) && b.guard.Sees(rc.Subject, auth.Read, auth.Group, req.Group) {
		log.announce()
	}

	did := &effects{}
	resp := b.leaveGroup(ctx, rc, req, members, did)
	log.leave(req.Group, members, resp, did)
	return did.attach(rc, resp), nil
}

// leave logs the outcome of a request, unless a member has left by itself. If the coordinator has not said who has sent the
// request for a single member, it logs only the request.
func (l *changeLog) leave(groupID string, members []group.LeaveMember, resp *kmsg.LeaveGroupResponse, did *effects) {
	uncertain := coordinatorMayHaveActed(kerr.ErrorForCode(leaveCode(resp, 0)))
	switch {
	case removesOthers(members):
		l.removedMembers(groupID, members, resp)
	case len(members) == 1 && uncertain:
		l.record(nil, l.about(audit.Requested, "member", members[0].Member))
	case did.otherClient():
		l.removedMembers(groupID, members, resp)
	}
}

// leaveCode returns the error code for member i of a request.
func leaveCode(resp *kmsg.LeaveGroupResponse, i int) int16 {
	if i < len(resp.Members) {
		return cmp.Or(resp.ErrorCode, resp.Members[i].ErrorCode)
	}
	return resp.ErrorCode
}

// leavingMembers returns the members that a request of any version names.
func leavingMembers(version int16, req *kmsg.LeaveGroupRequest) []group.LeaveMember {
	if version < 3 {
		return []group.LeaveMember{{Member: req.MemberID}}
	}

	var members []group.LeaveMember
	for _, m := range req.Members {
		member := group.LeaveMember{Member: m.MemberID, Instance: m.InstanceID}
		if m.Reason != nil {
			member.Reason = *m.Reason
		}
		members = append(members, member)
	}
	return members
}

// removesOthers reports whether a request can come only from an administrator. A member that leaves names only itself, by
// its member id. Only the coordinator can tell who has sent such a request.
func removesOthers(members []group.LeaveMember) bool {
	return len(members) > 1 || len(members) == 1 && members[0].Member == ""
}

// removedMembers logs the result for each member.
func (l *changeLog) removedMembers(groupID string, members []group.LeaveMember, resp *kmsg.LeaveGroupResponse) {
	for i, m := range members {
		fields := []any{"group", groupID, "member", m.Member}
		if m.Instance != nil {
			fields = append(fields, "instance", *m.Instance)
		}
		l.result(kerr.ErrorForCode(leaveCode(resp, i)), audit.MemberRemoved, fields...)
	}
}

func (b *Broker) leaveGroup(
	ctx context.Context, rc *request.Context, req *kmsg.LeaveGroupRequest, members []group.LeaveMember, did *effects,
) *kmsg.LeaveGroupResponse {
	answer, forwarded, err := b.router.routeMember(ctx, rc, req.Group, b.env.RequestTimeout, did.asking(req))
	if forwarded {
		return withoutEffects[*kmsg.LeaveGroupResponse](answer)
	}

	if len(members) == 1 {
		senderID, senderHost := rc.Client(), rc.Host() // The coordinator may call back after the request has ended.
		members[0].Found = func(clientID, clientHost string) {
			if clientID != senderID || clientHost != senderHost {
				did.noteOtherClient()
			}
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
