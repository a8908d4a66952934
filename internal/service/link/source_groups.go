package link

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// sourceGroup is a group as the source lists it.
type sourceGroup struct{ share, hasMembers bool }

// groups asks all brokers for their groups. It returns those that it could get, and the first error.
func (c *source) groups(ctx context.Context) (map[string]sourceGroup, error) {
	md, err := c.describe(ctx, []string{})
	if err != nil {
		return nil, err
	}
	all := map[string]sourceGroup{}
	var first error
	for _, addr := range md.brokers {
		resp, err := ask[*kmsg.ListGroupsResponse](ctx, c, addr, kmsg.NewPtrListGroupsRequest())
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		// A broker that is still loading some groups sends an error together with the others.
		first = cmp.Or(first, kerr.ErrorForCode(resp.ErrorCode))
		for _, g := range resp.Groups {
			all[g.Group] = sourceGroup{
				share:      g.ProtocolType == "share",
				hasMembers: g.GroupState != "Empty" && g.GroupState != "Dead",
			}
		}
	}
	return all, first
}

// listGroups updates d.groups with the groups that the source's brokers name.
func (d *driver) listGroups(ctx context.Context) error {
	pattern := d.link().Groups
	if pattern == "" {
		return nil
	}
	listed, err := d.source.groups(ctx)
	maps.Copy(d.groups, listed)
	selects := metadata.Matcher(pattern)
	maps.DeleteFunc(d.groups, func(id string, _ sourceGroup) bool { return !selects(id) })
	return err
}

// readGroupOffsets adds as many offsets of d.groups to a snapshot as the source returns, and returns the first error.
func (d *driver) readGroupOffsets(ctx context.Context, r *offsetSnapshot, stable bool) error {
	var first error
	silent := map[string]bool{} // Each broker that does not answer is waited for only once.
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(d.groups)), groupsAtOnce) {
		found, err := ask[*kmsg.FindCoordinatorResponse](ctx, d.source, "", &kmsg.FindCoordinatorRequest{CoordinatorKeys: ids})
		if err != nil {
			return cmp.Or(first, err)
		}
		byBroker := map[string][]string{}
		for _, at := range found.Coordinators {
			if at.ErrorCode != 0 {
				r.groups = append(r.groups, kmsg.OffsetFetchResponseGroup{Group: at.Key, ErrorCode: at.ErrorCode})
			} else if addr := address(at.Host, at.Port); !silent[addr] {
				byBroker[addr] = append(byBroker[addr], at.Key)
			}
		}
		for _, addr := range slices.Sorted(maps.Keys(byBroker)) {
			err := d.readCoordinator(ctx, r, addr, byBroker[addr], stable)
			silent[addr] = err != nil
			first = cmp.Or(first, err)
		}
	}
	return first
}

// readCoordinator adds the offsets of some groups of one broker to a snapshot.
func (d *driver) readCoordinator(ctx context.Context, r *offsetSnapshot, addr string, ids []string, stable bool) error {
	var shares, others []string
	for _, id := range ids {
		if d.groups[id].share {
			shares = append(shares, id)
		} else {
			others = append(others, id)
		}
	}
	if others != nil {
		groups, err := d.source.committed(ctx, addr, others, stable)
		if err != nil {
			return err
		}
		r.groups = append(r.groups, groups...)
	}
	if shares == nil {
		return nil
	}
	queues, err := d.source.shareStarts(ctx, addr, shares)
	r.queues = append(r.queues, queues...)
	return err
}

// committed returns the offsets of some groups that a broker coordinates. With stable, an offset that
// an open transaction has committed is answered with an error.
func (c *source) committed(ctx context.Context, addr string, ids []string, stable bool) ([]kmsg.OffsetFetchResponseGroup, error) {
	req := &kmsg.OffsetFetchRequest{RequireStable: stable}
	for _, id := range ids {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: id, MemberEpoch: -1})
	}
	resp, err := ask[*kmsg.OffsetFetchResponse](ctx, c, addr, req)
	if err != nil {
		return nil, err
	}
	return resp.Groups, nil
}
