package group

import (
	"cmp"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
)

// Committed is a group's committed offset for a partition.
type Committed struct {
	Group, Topic string
	Partition    int32
	Offset       int64
}

// Committed returns the offsets of the groups that this node coordinates, by group, topic and
// partition. limit caps the number of offsets. A group is included whole or not at all,
// and the second result counts the omitted groups. Partitions of __consumer_offsets that are still
// loading are skipped.
func (c *Coordinator) Committed(limit int) (all []Committed, omitted int) {
	c.EachServing(func(st coord.State) {
		for _, g := range st.(*shard).sorted() {
			if len(all)+len(g.offsets) > limit {
				omitted++
				continue
			}
			for tp, o := range g.offsets {
				all = append(all, Committed{g.id, tp.Topic, tp.Partition, o.offset})
			}
		}
	})

	slices.SortFunc(all, func(a, b Committed) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all, omitted
}
