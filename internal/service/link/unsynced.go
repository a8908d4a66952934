package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A new group's first committed offset waits in a snapshot like any other. If the source is lost meanwhile, the group
// starts where its auto.offset.reset says, and may skip records. So the link records such unsynced groups in
// metadata.Link.Unplaced while the source is still reachable.

const (
	// maxUnsynced bounds metadata.Link.Unplaced.
	maxUnsynced = 1000
	// groupPartitionsAtOnce bounds the length of Request.Places.
	groupPartitionsAtOnce = 2000
)

// groupPartition is a group and a partition in which it has a committed or start offset at the source.
type groupPartition struct {
	Group string
	Share bool `json:",omitempty"`
	record.TopicPartition
}

// groupPartitions returns the snapshot's group partitions, for the partitions that are mirrored. complete says that the
// source has reported all of them.
func (r *offsetSnapshot) groupPartitions() (all []groupPartition, complete bool) {
	complete = r.incomplete == nil
	add := func(at groupPartition, offset int64) {
		if _, copied := r.ends[at.TopicPartition]; copied && offset >= 0 {
			all = append(all, at)
		}
	}
	for _, g := range r.groups {
		complete = complete && groupError(g.ErrorCode) == nil
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				add(groupPartition{g.Group, false, record.TopicPartition{Topic: t.Topic, Partition: p.Partition}}, p.Offset)
			}
		}
	}
	for _, g := range r.queues {
		complete = complete && groupError(g.ErrorCode) == nil
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				complete = complete && p.ErrorCode == 0
				add(groupPartition{g.GroupID, true, record.TopicPartition{Topic: t.Topic, Partition: p.Partition}}, p.StartOffset)
			}
		}
	}
	return all, complete
}

// storeUnsynced stores which groups of the newest snapshot lack an offset in this cluster. It asks the nodes only about
// the group partitions that were not synced at its last call.
func (d *driver) storeUnsynced(ctx context.Context) error {
	all, complete := d.newest.groupPartitions()
	synced := map[groupPartition]bool{}
	var doubtful []groupPartition
	for _, at := range all {
		if d.synced[at] {
			synced[at] = true
		} else {
			doubtful = append(doubtful, at)
		}
	}
	for some := range slices.Chunk(doubtful, groupPartitionsAtOnce) {
		for _, at := range d.collect(ctx, Request{Places: some}).Filled {
			synced[at] = true
		}
	}
	d.synced = synced

	img := d.Image()
	next := *d.link()
	unsynced := decideUnsynced(all, synced, next.Unplaced, func(topic string) bool {
		return !complete || wasForced(img.Topics.At(topic), d.name)
	})
	if maps.Equal(unsynced, next.Unplaced) {
		return nil
	}
	next.Unplaced = unsynced
	return d.storeNames(ctx, next)
}

// decideUnsynced returns the next metadata.Link.Unplaced, which maps each unsynced group to one topic in which it lacks
// an offset.
//
// An earlier entry is kept if the snapshot can't confirm or refute it. That is so if the snapshot has no offset of the
// group in that topic, and mayBeIncomplete says that it may lack some of the topic's offsets.
func decideUnsynced(all []groupPartition, synced map[groupPartition]bool, before map[string]string, mayBeIncomplete func(topic string) bool) map[string]string {
	next := map[string]string{}
	reported := map[string]bool{}
	for _, at := range all {
		reported[at.Group] = reported[at.Group] || at.Topic == before[at.Group]
		if !synced[at] {
			next[at.Group] = min(at.Topic, cmp.Or(next[at.Group], at.Topic)) // The source's order must not matter.
		}
	}
	for id, topic := range before {
		if !reported[id] && mayBeIncomplete(topic) {
			next[id] = topic
		}
	}
	for _, id := range slices.Sorted(maps.Keys(next))[min(len(next), maxUnsynced):] {
		delete(next, id)
	}
	return next
}

// filterSynced returns those of the group partitions for which this node has a committed or start offset.
func (s *Service) filterSynced(ctx context.Context, pairs []groupPartition) []groupPartition {
	var synced []groupPartition
	asked := map[string][]record.TopicPartition{}
	for _, at := range pairs {
		if !at.Share {
			asked[at.Group] = append(asked[at.Group], at.TopicPartition)
		} else if s.hasShareState(at) {
			synced = append(synced, at)
		}
	}
	ids := slices.Sorted(maps.Keys(asked))
	var mu sync.Mutex
	// The groups that other nodes coordinate are answered with errors.
	_ = s.await(ctx, len(ids), func(i int, done func(error)) {
		s.Groups.Fetch(group.FetchRequest{Group: ids[i], Epoch: -1, Partitions: asked[ids[i]]}, func(all []group.FetchedOffset, err error) {
			mu.Lock()
			defer mu.Unlock()
			for n, o := range all {
				if o.Offset >= 0 {
					synced = append(synced, groupPartition{Group: ids[i], TopicPartition: asked[ids[i]][n]})
				}
			}
			done(err)
		})
	})
	// After a timeout, some groups have yet to answer.
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(synced)
}

func (s *Service) hasShareState(at groupPartition) (has bool) {
	if p, open := s.Partitions.Lookup(at.Topic, at.Partition); open && p.Leading() != 0 {
		p.Shares().Read(func(st *share.State, _ uint64) { has = slices.Contains(st.Groups(), at.Group) })
	}
	return has
}

// unsyncedNotes lists the groups that may skip records because they have no offset in this cluster.
func unsyncedNotes(img *metadata.Image, l *metadata.Link) []string {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(l.Unplaced)), func(id string) bool {
		t := img.Topics.At(l.Unplaced[id])
		return t == nil || wasDrained(t)
	})
	if len(ids) == 0 {
		return nil
	}
	if len(l.Unplaced) == maxUnsynced {
		ids = append(ids, "and perhaps more")
	}
	return []string{fmt.Sprintf("the groups %q lack offsets here that they have at the source: after a forced promotion, "+
		"set those with chronik group seek, or the groups begin where their auto.offset.reset says, and may skip work", ids)}
}
