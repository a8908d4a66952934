package broker

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ListGroups (key 16), 0–5.
//
// v1  throttle time
// v3  flexible
// v4  filter by state (KIP-518)
// v5  filter by type (KIP-848)
//
// A node lists the groups that it coordinates. In proxy mode it asks the other coordinators for theirs.

func init() {
	serve(api{
		key: 16, min: 0, max: 5, handle: handleListGroups,
		access:    []need{{auth.Describe, auth.Group}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleListGroups(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListGroupsRequest)
	resp := kmsg.NewPtrListGroupsResponse()
	resp.Groups = []kmsg.ListGroupsResponseGroup{}
	if b.coordinators.groups == nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, group.ErrNotAvailable)
		return resp, nil
	}
	text := func(g *kmsg.ListGroupsResponseGroup) int {
		const tagBytes = 384 // the map that holds a tagged field
		return len(g.Group) + len(g.ProtocolType) + tagBytes*g.UnknownTags.Len()
	}
	list, err := listAll(b, ctx, rc, group.Topic, text, func(ctx context.Context, node int32) ([]kmsg.ListGroupsResponseGroup, error) {
		return b.groupsAt(ctx, rc, node, req)
	})
	if err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
		return resp, nil
	}
	resp.Groups = append(resp.Groups, list...)
	slices.SortFunc(resp.Groups, func(x, y kmsg.ListGroupsResponseGroup) int { return cmp.Compare(x.Group, y.Group) })
	if !b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return !b.guard.Sees(rc.Subject, auth.Describe, auth.Group, g.Group)
		})
	}
	return resp, nil
}

// groupsAt returns the groups that a node coordinates.
func (b *Broker) groupsAt(
	ctx context.Context, rc *request.Context, node int32, req *kmsg.ListGroupsRequest,
) (groups []kmsg.ListGroupsResponseGroup, err error) {
	if node != b.env.Cluster.NodeID() {
		answer, err := b.router.askCoordinator(ctx, rc, access.ListPermit, node, b.env.RequestTimeout, req)
		if err != nil {
			return nil, group.ErrNotAvailable
		}
		resp := answer.(*kmsg.ListGroupsResponse)
		return resp.Groups, kerr.ErrorForCode(resp.ErrorCode)
	}
	list, err := listHere(b, ctx, func(done func([]group.Listed, error)) {
		b.coordinators.groups.List(req.StatesFilter, req.TypesFilter, done)
	})
	for _, l := range list {
		out := kmsg.NewListGroupsResponseGroup()
		out.Group, out.ProtocolType, out.GroupState, out.GroupType = l.ID, l.ProtocolType, l.State, l.Type
		groups = append(groups, out)
	}
	if adminapi.Has(&req.UnknownTags, adminapi.IdleTag) {
		addIdleTimes(groups, b.coordinators.groups.IdleTimes())
	}
	return groups, err
}

// addIdleTimes sets adminapi.IdleTag in each group.
func addIdleTimes(groups []kmsg.ListGroupsResponseGroup, times map[string]int64) {
	for i := range groups {
		ms, idle := times[groups[i].Group]
		if !idle {
			ms = -1
		}
		adminapi.Put(&groups[i].UnknownTags, adminapi.IdleTag, ms)
	}
}
