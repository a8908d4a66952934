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

// groupsByTopic has the ids of groups in any order, some perhaps twice.
type groupsByTopic map[string][]string

// of returns a topic's groups, sorted and truncated for display.
func (g groupsByTopic) of(topic string) []string {
	return shorten(slices.Compact(slices.Sorted(slices.Values(g[topic]))))
}

// uncopied lists the groups that may not resume in this cluster exactly where they stop at the source.
type uncopied struct {
	// reading are the groups that have members at the source.
	reading groupsByTopic
	// kept are the groups that have consumed from the mirror, and therefore keep their own offsets.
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

// installOffsets commits the offsets of a snapshot in this cluster. A group that fails does not block the others, and
// the first error is returned. See offsetPass for final.
func (d *driver) installOffsets(ctx context.Context, r *offsetSnapshot, here Response, final bool) (uncopied, error) {
	pass, err := newOffsetPass(r.topics, r.md, here.Reports, final)
	if err != nil {
		return uncopied{}, err
	}
	first := r.incomplete
	selects := metadata.Matcher(d.link().Groups) // The settings may be newer than the snapshot.
	converted := func(id string, topics int, err error) {
		first = cmp.Or(first, aboutGroup(id, err))
		if topics == 0 && !kerr.IsRetriable(err) {
			delete(d.groups, id)
		}
	}
	committed := map[string][]group.Copied{}
	for _, g := range r.groups {
		copies, err := pass.convert(&g, d.groups[g.Group].hasMembers)
		converted(g.Group, len(g.Topics), err)
		if len(copies) > 0 && selects(g.Group) {
			committed[g.Group] = copies
		}
	}
	starts := map[string][]group.CopiedStarts{}
	for _, g := range r.queues {
		copies, err := pass.convertStarts(&g, d.groups[g.GroupID].hasMembers, here.Queues)
		converted(g.GroupID, len(g.Topics), err)
		if len(copies) > 0 && selects(g.GroupID) {
			starts[g.GroupID] = copies
		}
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(committed)), groupsAtOnce) {
		err := d.sendOffsets(ctx, ids, pass.kept, func(ids []string) Request { return Request{Offsets: pick(committed, ids)} })
		first = cmp.Or(first, err)
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(starts)), groupsAtOnce) {
		err := d.sendOffsets(ctx, ids, pass.kept, func(ids []string) Request { return Request{Starts: pick(starts, ids)} })
		first = cmp.Or(first, err)
	}
	return pass.uncopied, first
}

// pick returns the entries of some groups.
func pick[T any](all map[string]T, ids []string) map[string]T {
	some := make(map[string]T, len(ids))
	for _, id := range ids {
		some[id] = all[id]
	}
	return some
}

// offsetPass decides which offsets are copied in one pass over some mirrors.
type offsetPass struct {
	// final says that this is the last pass before a planned promotion, which must not leave out any offset.
	final   bool
	topics  map[string]*metadata.Topic
	reports reports
	uncopied
}

// newOffsetPass returns a pass over the given mirrors, without the mirrors whose source topics are unavailable. In a
// final pass such a mirror is an error.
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
	err = groupError(g.ErrorCode)
	for _, rt := range g.Topics {
		t := p.topicOf(g.Group, rt.Topic, hasMembers)
		if t == nil {
			continue
		}
		for _, o := range rt.Partitions {
			offset, missing := p.localOffset(t, o.Partition, o.Offset, o.ErrorCode)
			err = cmp.Or(missing, err)
			if offset >= 0 {
				out = append(out, group.Copied{Version: t.Mirror.Version, CommitPartition: group.CommitPartition{
					Topic:     t.Name,
					TopicID:   t.ID,
					Partition: o.Partition,
					Offset:    offset,
					Metadata:  text(o.Metadata),
				}})
			}
		}
	}
	return out, err
}

// topicOf returns the mirror with the given name, or nil. It records the group if that has members at the source.
func (p *offsetPass) topicOf(id, name string, hasMembers bool) *metadata.Topic {
	t := p.topics[name]
	if t != nil && hasMembers {
		p.reading[name] = append(p.reading[name], id)
	}
	return t
}

// localOffset returns the offset to commit here for a group's offset at the source, or a negative number for none.
func (p *offsetPass) localOffset(t *metadata.Topic, index int32, offset int64, code int16) (int64, error) {
	r, known := p.reports.of(t, index)
	switch {
	case code != 0:
		return -1, kerr.ErrorForCode(code)
	case p.final && (!known || r.Copied < endAt(t.Mirror.Ends, index)):
		return -1, fmt.Errorf("%s-%d has no leader in this cluster", t.Name, index)
	case !known || r.Failed:
		return -1, nil
	}
	return min(offset, r.Copied), nil
}

// sendOffsets sends each coordinator a request for the groups that it coordinates, and returns the first error. It adds
// the groups that keep their own offsets to kept.
func (d *driver) sendOffsets(ctx context.Context, ids []string, kept groupsByTopic, request func(ids []string) Request) error {
	ctx, cancel := clock.WithTimeout(ctx, d.Clock, d.Timeout)
	defer cancel()
	byNode := map[int32][]string{}
	for _, id := range ids {
		node, err := d.Coordinator(ctx, id)
		if err != nil {
			return err
		}
		byNode[node] = append(byNode[node], id)
	}
	var first error
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		resp, err := d.call(ctx, node, request(byNode[node]))
		first = cmp.Or(first, err)
		for topic, groups := range resp.Kept {
			kept[topic] = append(kept[topic], groups...)
		}
	}
	return first
}

// commitOffsets is the coordinator's side of sendOffsets. It returns the groups that keep their own offsets.
func commitOffsets[T any](
	ctx context.Context, s *Service, copies map[string]T, commit func(*group.Coordinator, string, T, func([]string, error)),
) (groupsByTopic, error) {
	// commit compares the mirrors' versions with this node's image, which must be up to date.
	if _, err := s.Controller.Read(ctx); err != nil {
		return nil, err
	}
	ids := slices.Sorted(maps.Keys(copies))
	var mu sync.Mutex
	kept := groupsByTopic{}
	err := s.await(ctx, len(ids), func(i int, done func(error)) {
		commit(s.Groups, ids[i], copies[ids[i]], func(topics []string, err error) {
			mu.Lock()
			for _, topic := range slices.Compact(topics) {
				kept[topic] = append(kept[topic], ids[i])
			}
			mu.Unlock()
			done(aboutGroup(ids[i], err))
		})
	})
	// After a timeout, some groups have yet to answer.
	mu.Lock()
	defer mu.Unlock()
	return maps.Clone(kept), err
}
