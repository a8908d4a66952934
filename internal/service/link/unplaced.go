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

// A new group's first position waits for its results like any other. If the source is lost meanwhile,
// the group begins where its auto.offset.reset says, and may skip work. So the link names such groups in
// metadata.Link.Unplaced while the source still answers.

const (
	// maxUnplaced bounds metadata.Link.Unplaced.
	maxUnplaced = 1000
	// placesAtOnce bounds the places of one request.
	placesAtOnce = 2000
)

// place is a partition in which a group has a position at the source.
type place struct {
	Group string
	Share bool `json:",omitempty"`
	record.TopicPartition
}

// places returns the reading's places in the partitions that are copied. complete says that the source
// has told all of them.
func (r *reading) places() (all []place, complete bool) {
	complete = r.incomplete == nil
	add := func(at place, offset int64) {
		if _, copied := r.ends[at.TopicPartition]; copied && offset >= 0 {
			all = append(all, at)
		}
	}
	for _, g := range r.groups {
		complete = complete && groupError(g.ErrorCode) == nil
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				add(place{g.Group, false, record.TopicPartition{Topic: t.Topic, Partition: p.Partition}}, p.Offset)
			}
		}
	}
	for _, g := range r.queues {
		complete = complete && groupError(g.ErrorCode) == nil
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				complete = complete && p.ErrorCode == 0
				add(place{g.GroupID, true, record.TopicPartition{Topic: t.Topic, Partition: p.Partition}}, p.StartOffset)
			}
		}
	}
	return all, complete
}

// nameUnplaced stores which groups of the newest reading lack a position here. It asks the nodes only
// about the places that were not filled at its last call.
func (d *driver) nameUnplaced(ctx context.Context) error {
	if !keepsStandbys(d.Image()) {
		return nil
	}
	all, complete := d.newest.places()
	filled := map[place]bool{}
	var doubtful []place
	for _, at := range all {
		if d.filled[at] {
			filled[at] = true
		} else {
			doubtful = append(doubtful, at)
		}
	}
	for some := range slices.Chunk(doubtful, placesAtOnce) {
		for _, at := range d.collect(ctx, Request{Places: some}).Filled {
			filled[at] = true
		}
	}
	d.filled = filled

	img := d.Image()
	next := *d.link()
	unplaced := decideUnplaced(all, filled, next.Unplaced, func(topic string) bool {
		return !complete || wasForced(img.Topics.At(topic), d.name)
	})
	if maps.Equal(unplaced, next.Unplaced) {
		return nil
	}
	next.Unplaced = unplaced
	return d.storeNames(ctx, next)
}

// decideUnplaced returns the next metadata.Link.Unplaced. A group stays in it if none of its places is
// in the topic for which it was named, and untold says that places of that topic may be missing.
func decideUnplaced(all []place, filled map[place]bool, before map[string]string, untold func(topic string) bool) map[string]string {
	next := map[string]string{}
	told := map[string]bool{}
	for _, at := range all {
		told[at.Group] = told[at.Group] || at.Topic == before[at.Group]
		if !filled[at] {
			next[at.Group] = min(at.Topic, cmp.Or(next[at.Group], at.Topic)) // The source's order must not matter.
		}
	}
	for id, topic := range before {
		if !told[id] && untold(topic) {
			next[id] = topic
		}
	}
	for _, id := range slices.Sorted(maps.Keys(next))[min(len(next), maxUnplaced):] {
		delete(next, id)
	}
	return next
}

// filledPlaces returns those of some places in which this node knows the group to have a position.
func (s *Service) filledPlaces(ctx context.Context, places []place) []place {
	var filled []place
	asked := map[string][]record.TopicPartition{}
	for _, at := range places {
		if !at.Share {
			asked[at.Group] = append(asked[at.Group], at.TopicPartition)
		} else if s.hasShareState(at) {
			filled = append(filled, at)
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
					filled = append(filled, place{Group: ids[i], TopicPartition: asked[ids[i]][n]})
				}
			}
			done(err)
		})
	})
	// After a timeout, some groups have yet to answer.
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(filled)
}

func (s *Service) hasShareState(at place) (has bool) {
	if p, open := s.Partitions.Lookup(at.Topic, at.Partition); open && p.Leading() != 0 {
		p.Shares().Read(func(st *share.State, _ uint64) { has = slices.Contains(st.Groups(), at.Group) })
	}
	return has
}

// unplacedNotes names the groups that may skip work for lack of a position.
func unplacedNotes(img *metadata.Image, l *metadata.Link) []string {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(l.Unplaced)), func(id string) bool {
		t := img.Topics.At(l.Unplaced[id])
		return t == nil || wasDrained(t)
	})
	if len(ids) == 0 {
		return nil
	}
	if len(l.Unplaced) == maxUnplaced {
		ids = append(ids, "and perhaps more")
	}
	return []string{fmt.Sprintf("the groups %q lack positions here that they have at the source: after a forced promotion, "+
		"set those with chronik group seek, or the groups begin where their auto.offset.reset says, and may skip work", ids)}
}
