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

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
)

// groupsAtOnce is how many groups' offsets are read and written together.
const groupsAtOnce = 100

// listGroups adds the groups that the source's brokers name to d.groups.
func (d *driver) listGroups(ctx context.Context) (first error) {
	selects := metadata.Matcher(d.link().Groups)
	if maps.DeleteFunc(d.groups, func(id string, _ bool) bool { return !selects(id) }); d.link().Groups == "" {
		return nil
	}
	l, err := d.source.layout(ctx, []string{})
	if err != nil {
		return err
	}
	for _, addr := range l.brokers {
		resp, err := ask[*kmsg.ListGroupsResponse](ctx, d.source, addr, kmsg.NewPtrListGroupsRequest())
		if first = cmp.Or(first, err); err != nil {
			continue
		}
		first = cmp.Or(first, kerr.ErrorForCode(resp.ErrorCode))
		for _, g := range resp.Groups {
			if selects(g.Group) && g.ProtocolType != "share" {
				d.groups[g.Group] = g.GroupState != "Empty" && g.GroupState != "Dead"
			}
		}
	}
	return first
}

// committed returns the offsets of those groups that it could ask, and the first error.
func (c *source) committed(ctx context.Context, ids []string, stable bool) (all []kmsg.OffsetFetchResponseGroup, first error) {
	found, err := ask[*kmsg.FindCoordinatorResponse](ctx, c, "", &kmsg.FindCoordinatorRequest{CoordinatorKeys: ids})
	if err != nil {
		return nil, err
	}
	byBroker := map[string][]kmsg.OffsetFetchRequestGroup{}
	for _, at := range found.Coordinators {
		if addr := address(at.Host, at.Port); at.ErrorCode == 0 {
			byBroker[addr] = append(byBroker[addr], kmsg.OffsetFetchRequestGroup{Group: at.Key, MemberEpoch: -1})
		} else {
			all = append(all, kmsg.OffsetFetchResponseGroup{Group: at.Key, ErrorCode: at.ErrorCode})
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(byBroker)) {
		resp, err := ask[*kmsg.OffsetFetchResponse](ctx, c, addr, &kmsg.OffsetFetchRequest{Groups: byBroker[addr], RequireStable: stable})
		if first = cmp.Or(first, err); err == nil {
			all = append(all, resp.Groups...)
		}
	}
	return all, first
}

// offsetPass copies the offsets of some mirrors once.
type offsetPass struct {
	// final says that the pass is for a promotion, and may leave nothing out.
	final   bool
	topics  map[string]*metadata.Topic
	reports reports
	uncopied
}

// groupsByTopic has ids in any order, some perhaps twice.
type groupsByTopic map[string][]string

// of lists a topic's groups for people.
func (g groupsByTopic) of(topic string) []string {
	return some(slices.Compact(slices.Sorted(slices.Values(g[topic]))))
}

// uncopied names the groups that may not go on here where they stop at the source. Those in reading
// have members there. Those in kept have used the mirror, and have other offsets than there.
type uncopied struct{ reading, kept groupsByTopic }

// warning returns the note for a topic's promotion, which may be empty.
func (u uncopied) warning(topic string) string {
	var notes []string
	if groups := u.reading.of(topic); len(groups) > 0 {
		notes = append(notes, fmt.Sprintf("the groups %q had members at the source, whose later commits are not copied", groups))
	}
	if groups := u.kept.of(topic); len(groups) > 0 {
		notes = append(notes, fmt.Sprintf("the groups %q have read it here, and lack the source's offsets: if that was a test, set them with chronik group seek", groups))
	}
	return strings.Join(notes, "; ")
}

// copyOffsets copies as many offsets as it can. The error is the first one.
func (d *driver) copyOffsets(ctx context.Context, topics []*metadata.Topic, final bool) (uncopied, error) {
	first := d.listGroups(ctx)
	if len(d.groups) == 0 {
		return uncopied{}, first
	}
	var read []kmsg.OffsetFetchResponseGroup
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(d.groups)), groupsAtOnce) {
		got, err := d.source.committed(ctx, ids, final)
		if read, first = append(read, got...), cmp.Or(first, err); len(got) == 0 {
			break
		}
	}
	l, err := d.source.layout(ctx, namesOf(topics)) // afterwards, since offsets go by name
	if err != nil {
		return uncopied{}, err
	}
	pass := offsetPass{final, map[string]*metadata.Topic{}, d.survey(ctx, "", topics).Reports, uncopied{groupsByTopic{}, groupsByTopic{}}}
	for _, t := range topics {
		if _, err := l.topic(t.Name, t.Mirror); err == nil {
			pass.topics[t.Name] = t
		} else if final {
			return uncopied{}, err
		}
	}
	for groups := range slices.Chunk(read, groupsAtOnce) {
		copies := map[string][]group.Copied{}
		for _, g := range groups {
			offsets, err := pass.convert(&g, d.groups[g.Group])
			if err != nil {
				first = cmp.Or(first, fmt.Errorf("group %q: %w", g.Group, err))
			}
			if len(offsets) > 0 {
				copies[g.Group] = offsets
			} else if len(g.Topics) == 0 && !kerr.IsRetriable(err) {
				delete(d.groups, g.Group)
			}
		}
		first = cmp.Or(first, d.sendOffsets(ctx, copies, pass.kept))
	}
	return pass.uncopied, first
}

// convert returns a group's offsets for the mirrors. None is beyond its mirror's end.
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
			switch r, known := p.reports.of(t, o.Partition); {
			case o.ErrorCode != 0:
				err = kerr.ErrorForCode(o.ErrorCode)
			case p.final && (!known || r.Copied < endAt(t.Mirror.Ends, o.Partition)):
				err = fmt.Errorf("%s-%d has no leader in this cluster", t.Name, o.Partition)
			case known && !r.Failed && o.Offset >= 0:
				out = append(out, group.Copied{Version: t.Mirror.Version, CommitPartition: group.CommitPartition{
					Topic: t.Name, TopicID: t.ID, Partition: o.Partition, Offset: min(o.Offset, r.Copied), Metadata: text(o.Metadata),
				}})
			}
		}
	}
	return out, err
}

// sendOffsets gives groups' offsets to their coordinators, and adds to uncopied.kept.
func (d *driver) sendOffsets(ctx context.Context, copies map[string][]group.Copied, kept groupsByTopic) (first error) {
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
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		a, err := d.ask(ctx, node, Question{Offsets: byNode[node]})
		for topic, groups := range a.Kept {
			kept[topic] = append(kept[topic], groups...)
		}
		first = cmp.Or(first, err)
	}
	return first
}

// commitOffsets is the coordinator's side of sendOffsets.
func (s *Service) commitOffsets(ctx context.Context, copies map[string][]group.Copied) (groupsByTopic, error) {
	if _, err := s.Controller.Read(ctx); err != nil { // for group.Copied.Version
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
	mu.Lock() // After a timeout some groups are still to answer.
	defer mu.Unlock()
	return maps.Clone(kept), err
}
