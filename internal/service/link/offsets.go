package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
)

// groupsAtOnce is how many groups' offsets are read and written together.
const groupsAtOnce = 100

// listGroups updates d.groups with the groups that the source's brokers name. It asks all brokers, and
// returns the first error.
func (d *driver) listGroups(ctx context.Context) error {
	pattern := d.link().Groups
	selects := metadata.Matcher(pattern)
	maps.DeleteFunc(d.groups, func(id string, _ bool) bool { return !selects(id) })
	if pattern == "" {
		return nil
	}
	md, err := d.source.describe(ctx, []string{})
	if err != nil {
		return err
	}
	var first error
	for _, addr := range md.brokers {
		resp, err := ask[*kmsg.ListGroupsResponse](ctx, d.source, addr, kmsg.NewPtrListGroupsRequest())
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		// A broker that is still loading some groups sends an error together with the others.
		first = cmp.Or(first, kerr.ErrorForCode(resp.ErrorCode))
		for _, g := range resp.Groups {
			if selects(g.Group) && g.ProtocolType != "share" {
				d.groups[g.Group] = g.GroupState != "Empty" && g.GroupState != "Dead"
			}
		}
	}
	return first
}

// committed returns the offsets of those groups whose coordinators answer, and the first error. With
// stable, an offset that an open transaction has committed is answered with an error.
func (c *source) committed(ctx context.Context, ids []string, stable bool) ([]kmsg.OffsetFetchResponseGroup, error) {
	found, err := ask[*kmsg.FindCoordinatorResponse](ctx, c, "", &kmsg.FindCoordinatorRequest{CoordinatorKeys: ids})
	if err != nil {
		return nil, err
	}
	var all []kmsg.OffsetFetchResponseGroup
	byBroker := map[string][]kmsg.OffsetFetchRequestGroup{}
	for _, at := range found.Coordinators {
		if at.ErrorCode != 0 {
			all = append(all, kmsg.OffsetFetchResponseGroup{Group: at.Key, ErrorCode: at.ErrorCode})
			continue
		}
		addr := address(at.Host, at.Port)
		byBroker[addr] = append(byBroker[addr], kmsg.OffsetFetchRequestGroup{Group: at.Key, MemberEpoch: -1})
	}
	var first error
	for _, addr := range slices.Sorted(maps.Keys(byBroker)) {
		req := &kmsg.OffsetFetchRequest{Groups: byBroker[addr], RequireStable: stable}
		resp, err := ask[*kmsg.OffsetFetchResponse](ctx, c, addr, req)
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		all = append(all, resp.Groups...)
	}
	return all, first
}

// groupsByTopic has the ids of groups in any order, some perhaps twice.
type groupsByTopic map[string][]string

// of lists a topic's groups for people.
func (g groupsByTopic) of(topic string) []string {
	return shorten(slices.Compact(slices.Sorted(slices.Values(g[topic]))))
}

// uncopied names the groups that may not go on here where they stop at the source.
type uncopied struct {
	// reading are the groups that have members at the source.
	reading groupsByTopic
	// kept are the groups that have read the mirror, and keep other offsets than the source's.
	kept groupsByTopic
}

// warning returns the note for a topic's promotion, which may be empty.
func (u uncopied) warning(topic string) string {
	var notes []string
	if groups := u.reading.of(topic); len(groups) > 0 {
		notes = append(notes, fmt.Sprintf("the groups %q had members at the source, "+
			"whose later commits are not copied", groups))
	}
	if groups := u.kept.of(topic); len(groups) > 0 {
		notes = append(notes, fmt.Sprintf("the groups %q have read it here, and lack the source's offsets: "+
			"if that was a test, set them with chronik group seek", groups))
	}
	return strings.Join(notes, "; ")
}

// copyOffsets copies the groups' offsets for some mirrors. One group that fails does not hold up the
// others: it copies as many as it can, and returns the first error. See offsetPass for final.
func (d *driver) copyOffsets(ctx context.Context, topics []*metadata.Topic, final bool) (uncopied, error) {
	listErr := d.listGroups(ctx)
	if len(d.groups) == 0 {
		return uncopied{}, listErr
	}
	read, readErr := d.readOffsets(ctx, final)
	// Offsets name their topics without ids. So the ids are read afterwards, which shows that the names
	// still meant the mirrors' sources.
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		return uncopied{}, err
	}
	pass, err := newOffsetPass(topics, md, d.survey(ctx, "", topics).Reports, final)
	if err != nil {
		return uncopied{}, err
	}
	first := cmp.Or(listErr, readErr)
	for groups := range slices.Chunk(read, groupsAtOnce) {
		copies, convertErr := d.convertOffsets(pass, groups)
		sendErr := d.sendOffsets(ctx, copies, pass.kept)
		first = cmp.Or(first, convertErr, sendErr)
	}
	return pass.uncopied, first
}

// readOffsets returns as many offsets of d.groups as the source tells, and the first error.
func (d *driver) readOffsets(ctx context.Context, stable bool) ([]kmsg.OffsetFetchResponseGroup, error) {
	var all []kmsg.OffsetFetchResponseGroup
	var first error
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(d.groups)), groupsAtOnce) {
		got, err := d.source.committed(ctx, ids, stable)
		first = cmp.Or(first, err)
		if len(got) == 0 {
			break // The source does not answer.
		}
		all = append(all, got...)
	}
	return all, first
}

// convertOffsets returns the offsets to copy by group, and the first error. It removes the groups
// without any offsets from d.groups.
func (d *driver) convertOffsets(
	pass *offsetPass, groups []kmsg.OffsetFetchResponseGroup,
) (map[string][]group.Copied, error) {
	copies := map[string][]group.Copied{}
	var first error
	for _, g := range groups {
		offsets, err := pass.convert(&g, d.groups[g.Group])
		if err != nil {
			first = cmp.Or(first, fmt.Errorf("group %q: %w", g.Group, err))
		}
		if len(offsets) > 0 {
			copies[g.Group] = offsets
		}
		if len(g.Topics) == 0 && !kerr.IsRetriable(err) {
			delete(d.groups, g.Group)
		}
	}
	return copies, first
}

// offsetPass decides which offsets are copied in one pass over some mirrors.
type offsetPass struct {
	// final says that the pass is for a promotion, and may leave nothing out.
	final   bool
	topics  map[string]*metadata.Topic
	reports reports
	uncopied
}

// newOffsetPass returns a pass over those of some mirrors whose sources exist.
func newOffsetPass(topics []*metadata.Topic, md *sourceMetadata, here reports, final bool) (*offsetPass, error) {
	pass := &offsetPass{
		final:    final,
		topics:   map[string]*metadata.Topic{},
		reports:  here,
		uncopied: uncopied{reading: groupsByTopic{}, kept: groupsByTopic{}},
	}
	for _, t := range topics {
		_, err := md.topic(t.Name, t.Mirror)
		if err != nil && final {
			return nil, err
		}
		if err == nil {
			pass.topics[t.Name] = t
		}
	}
	return pass, nil
}

// convert returns a group's offsets for the mirrors. None is beyond the end of its mirror. The error
// is the last reason why an offset is missing, and the other offsets are returned with it.
func (p *offsetPass) convert(g *kmsg.OffsetFetchResponseGroup, hasMembers bool) (out []group.Copied, err error) {
	if g.ErrorCode != kerr.GroupIDNotFound.Code {
		err = kerr.ErrorForCode(g.ErrorCode)
	}
	for _, rt := range g.Topics {
		t := p.topics[rt.Topic]
		if t == nil {
			continue
		}
		if hasMembers {
			p.reading[t.Name] = append(p.reading[t.Name], g.Group)
		}
		for _, o := range rt.Partitions {
			r, known := p.reports.of(t, o.Partition)
			switch {
			case o.ErrorCode != 0:
				err = kerr.ErrorForCode(o.ErrorCode)
			case p.final && (!known || r.Copied < endAt(t.Mirror.Ends, o.Partition)):
				err = fmt.Errorf("%s-%d has no leader in this cluster", t.Name, o.Partition)
			case known && !r.Failed && o.Offset >= 0:
				out = append(out, group.Copied{Version: t.Mirror.Version, CommitPartition: group.CommitPartition{
					Topic:     t.Name,
					TopicID:   t.ID,
					Partition: o.Partition,
					Offset:    min(o.Offset, r.Copied),
					Metadata:  text(o.Metadata),
				}})
			}
		}
	}
	return out, err
}

// sendOffsets gives groups' offsets to their coordinators, and returns the first error. It adds the
// groups that keep their own offsets to kept.
func (d *driver) sendOffsets(ctx context.Context, copies map[string][]group.Copied, kept groupsByTopic) error {
	ctx, cancel := clock.WithTimeout(ctx, d.Clock, d.Timeout)
	defer cancel()
	byNode := map[int32]map[string][]group.Copied{}
	for _, id := range slices.Sorted(maps.Keys(copies)) {
		node, err := d.Coordinator(ctx, id)
		if err != nil {
			return err
		}
		if byNode[node] == nil {
			byNode[node] = map[string][]group.Copied{}
		}
		byNode[node][id] = copies[id]
	}
	var first error
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		resp, err := d.call(ctx, node, Request{Offsets: byNode[node]})
		first = cmp.Or(first, err)
		for topic, groups := range resp.Kept {
			kept[topic] = append(kept[topic], groups...)
		}
	}
	return first
}

// commitOffsets is the coordinator's side of sendOffsets. It returns the groups that keep their own.
func (s *Service) commitOffsets(ctx context.Context, copies map[string][]group.Copied) (groupsByTopic, error) {
	// group.Copy compares group.Copied.Version with this node's image, which must be up to date.
	if _, err := s.Controller.Read(ctx); err != nil {
		return nil, err
	}
	ids := slices.Sorted(maps.Keys(copies))
	var mu sync.Mutex
	kept := groupsByTopic{}
	err := s.await(ctx, len(ids), func(i int, done func(error)) {
		group.Copy(s.Groups, ids[i], copies[ids[i]], func(topics []string, err error) {
			mu.Lock()
			for _, topic := range slices.Compact(topics) {
				kept[topic] = append(kept[topic], ids[i])
			}
			mu.Unlock()
			if err != nil {
				err = fmt.Errorf("group %q: %w", ids[i], err)
			}
			done(err)
		})
	})
	// After a timeout, some groups have yet to answer.
	mu.Lock()
	defer mu.Unlock()
	return maps.Clone(kept), err
}
