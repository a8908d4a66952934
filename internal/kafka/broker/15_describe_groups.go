package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeGroups (key 15), 0–6.
//
// v1 throttle time v3 authorized operations (KIP-430) v4 static members (KIP-345) v5 flexible v6
// error 69 and a message for a group that does not exist (KIP-1043); before, its state is "Dead"
// and there is no error

func init() {
	serve(api{
		key: 15, min: 0, max: 6, handle: handleDescribeGroups,
		access:    []need{{auth.Describe, auth.Group}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleDescribeGroups(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeGroupsRequest)
	resp := kmsg.NewPtrDescribeGroupsResponse()
	groups := unique(req.Groups)
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(groups))
	return resp, request.Collect(b.env, ctx, rc, resp.Groups, func(i int, out *kmsg.DescribeGroupsResponseGroup) (size int64) {
		b.describeGroup(ctx, rc, groups[i], req, out)
		out.UnknownTags.Each(func(_ uint32, value []byte) { size += int64(len(value)) })
		for j := range out.Members {
			m := &out.Members[j]
			size += int64(itemBytes + len(m.MemberID) + lenOf(m.InstanceID) + len(m.ClientID) + len(m.ProtocolMetadata) + len(m.MemberAssignment))
		}
		return size + int64(len(out.ProtocolType)+len(out.Protocol))
	})
}

func (b *Broker) describeGroup(
	ctx context.Context, rc *request.Context, id string, req *kmsg.DescribeGroupsRequest, out *kmsg.DescribeGroupsResponseGroup,
) {
	operations := req.IncludeAuthorizedOperations
	withRebalances := adminapi.Has(&req.UnknownTags, adminapi.RebalancesTag)

	out.Default()
	out.Group, out.Members = id, []kmsg.DescribeGroupsResponseGroupMember{}
	out.AuthorizedOperations = operationsNotAsked
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.Group, id)
	if !may.Given() {
		out.ErrorCode, out.ErrorMessage = b.describeRefusal(rc, kerr.GroupAuthorizationFailed)
		return
	}
	if operations {
		defer func() {
			if out.ErrorCode == 0 {
				out.AuthorizedOperations = b.guard.OperationBits(rc.Subject, groupOperations, auth.Group, id)
			}
		}()
	}
	ask := kmsg.NewPtrDescribeGroupsRequest()
	ask.SetVersion(rc.Version)
	ask.Groups, ask.IncludeAuthorizedOperations = []string{id}, operations
	if withRebalances {
		ask.UnknownTags.Set(adminapi.RebalancesTag, nil)
	}
	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, id, ask, func(r kmsg.Response) []kmsg.DescribeGroupsResponseGroup {
		return r.(*kmsg.DescribeGroupsResponse).Groups
	})
	if forwarded {
		*out = *answer
		return
	}

	if err == nil && withRebalances {
		adminapi.Put(&out.UnknownTags, adminapi.RebalancesTag, b.coordinators.groups.Rebalances().Of(id))
	}

	var d group.Description
	if err == nil {
		d, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(group.Description, error)) {
			b.coordinators.groups.Describe(id, done)
		})
	}
	if request.ErrorOf(err) == kerr.GroupIDNotFound {
		out.State = group.Dead.String()
		if rc.Version < 6 {
			err = nil
		}
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = b.describeRefusal(rc, err)
		return
	}
	out.State, out.ProtocolType, out.Protocol = d.State.String(), d.ProtocolType, d.Protocol
	for _, m := range d.Members {
		om := kmsg.NewDescribeGroupsResponseGroupMember()
		om.MemberID, om.InstanceID, om.ClientID, om.ClientHost = m.ID, m.Instance, m.ClientID, m.ClientHost
		om.ProtocolMetadata, om.MemberAssignment = m.Metadata, m.Assignment
		out.Members = append(out.Members, om)
	}
}
