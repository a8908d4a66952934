package broker

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/broker/wire"
	"github.com/chronik-go/chronik/internal/group"
)

// ListGroups (key 16), 0–5.
//
// v1  throttle time
// v3  flexible
// v4  filter by state (KIP-518)
// v5  filter by type (KIP-848)
//
// A node lists the groups that it coordinates. In one-address mode it asks the other coordinators
// for theirs.

func init() {
	serve(api{
		key: 16, min: 0, max: 5, handle: handleListGroups,
		access:  []need{{auth.Describe, auth.Group}},
		request: wire.Parse("4+ ( s ) 5+ ( s )"),
		answer:  wire.Parse("1+ 4 2 [ s s 4+ s 5+ s ]"),
	})
}

func handleListGroups(b *Broker, ctx context.Context, rc *RequestContext, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListGroupsRequest)
	resp := kmsg.NewPtrListGroupsResponse()
	resp.Groups = []kmsg.ListGroupsResponseGroup{}
	if b.cfg.Groups == nil {
		resp.ErrorCode, _ = b.refusal(rc, group.ErrNotAvailable)
		return resp, nil
	}
	list, err := wait(b, ctx, b.cfg.RequestTimeout, func(done func([]group.Listed, error)) {
		b.cfg.Groups.List(req.StatesFilter, req.TypesFilter, done)
	})
	if err != nil {
		resp.ErrorCode, _ = b.refusal(rc, err)
		return resp, nil
	}
	for _, l := range list {
		out := kmsg.NewListGroupsResponseGroup()
		out.Group, out.ProtocolType, out.GroupState, out.GroupType = l.ID, l.ProtocolType, l.State, l.Type
		resp.Groups = append(resp.Groups, out)
	}
	if rc.Mode.OneAddress && !rc.FromPeer {
		b.listOthers(ctx, rc, req, resp)
	}
	if !b.sees(rc, auth.Describe, auth.Cluster, auth.ClusterName) {
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !b.sees(rc, auth.Describe, auth.Group, g.Group) })
	}
	return resp, nil
}

// listOthers adds the groups that other nodes coordinate. If one of them does not answer, the whole
// answer is an error, because the list would be incomplete.
func (b *Broker) listOthers(ctx context.Context, rc *RequestContext, req *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) {
	others := b.otherCoordinators(group.Topic)
	answers := make([]*kmsg.ListGroupsResponse, len(others))
	errs := make([]error, len(others))
	var work []func()
	for i, node := range others {
		work = append(work, func() {
			answer, err := b.askCoordinator(ctx, rc, listPermit, node, b.cfg.RequestTimeout, req)
			if errs[i] = err; err == nil {
				answers[i] = answer.(*kmsg.ListGroupsResponse)
			}
		})
	}
	inParallel(b.cfg.Clock, work, parallelLookups)
	for i := range others {
		switch {
		case errs[i] != nil:
			resp.ErrorCode, _ = b.refusal(rc, group.ErrNotAvailable)
			resp.Groups = []kmsg.ListGroupsResponseGroup{}
			return
		case answers[i].ErrorCode != 0:
			resp.ErrorCode, resp.Groups = answers[i].ErrorCode, []kmsg.ListGroupsResponseGroup{}
			return
		}
		resp.Groups = append(resp.Groups, answers[i].Groups...)
	}
	slices.SortFunc(resp.Groups, func(x, y kmsg.ListGroupsResponseGroup) int { return cmp.Compare(x.Group, y.Group) })
}
