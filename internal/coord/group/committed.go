package group

import (
	"cmp"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/timelag"
)

// Committed is a group's committed offset for a partition.
type Committed struct {
	Group, Topic string
	Partition    int32
	Offset       int64
	TopicID      uuid.UUID
	// Idle is for how long no member has subscribed to the topic and nobody has committed the offset.
	Idle time.Duration
}

// TimeLags returns the time lags of the groups that this node coordinates. The node supplies the samples.
func (c *Coordinator) TimeLags() *timelag.Tracker { return &c.timeLags }

// Committed returns the offsets of the groups that this node coordinates, by group, topic and
// partition. limit caps the number of offsets. A group is included whole or not at all,
// and the second result counts the omitted groups. Partitions of __consumer_offsets that are still
// loading are skipped.
func (c *Coordinator) Committed(limit int) (all []Committed, omitted int) {
	now := c.EarliestTime()
	c.EachServing(func(st coord.State) {
		for _, g := range st.(*shard).sorted() {
			if len(all)+len(g.offsets) > limit {
				omitted++
				continue
			}
			all = g.appendCommitted(all, now)
		}
	})

	slices.SortFunc(all, func(a, b Committed) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all, omitted
}

// appendCommitted appends the group's offsets. now is in ms since 1970.
func (g *group) appendCommitted(all []Committed, now int64) []Committed {
	var groupUsed int64
	if g.isIdle() {
		groupUsed = g.lastUsed()
	}

	subscribes := g.kind().subscriptions()
	subscribed := map[string]bool{} // Asking may take a look at every member.
	for tp, o := range g.offsets {
		if _, asked := subscribed[tp.Topic]; !asked {
			subscribed[tp.Topic] = subscribes(tp.Topic)
		}

		committed := Committed{Group: g.id, Topic: tp.Topic, Partition: tp.Partition, Offset: o.offset, TopicID: o.topic}
		if g.memberCount() == 0 || !subscribed[tp.Topic] {
			committed.Idle = time.Duration(max(now-max(groupUsed, o.committed), 0)) * time.Millisecond
		}
		all = append(all, committed)
	}
	return all
}
