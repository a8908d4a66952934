package diagnose

import (
	"cmp"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// MoreReplicas returns the moves that give each partition of a topic three replicas, if there are nodes for them.
// Present replicas stay, and moving partitions are left out. A new replica goes to another rack if possible, and there
// to the node with the fewest replicas. id is the topic id.
func (o *Overview) MoreReplicas(topic string) (id [16]byte, rows []PlannedMove) {
	t := o.topic(topic)
	if t == nil {
		return id, nil
	}
	added := map[int32]int{}
	for _, p := range t.Partitions {
		of := record.TopicPartition{Topic: topic, Partition: p.Partition}
		if _, moving := o.changing[of]; moving {
			continue
		}
		to := slices.Clone(p.Replicas)
		inRack := func(n *Node) (count int) {
			for _, id := range to {
				if other := o.node(id); other != nil && other.Rack == n.Rack {
					count++
				}
			}
			return count
		}
		for len(to) < 3 {
			free := slices.DeleteFunc(slices.Clone(o.nodes), func(n *Node) bool {
				return !n.Up || n.Draining || slices.Contains(to, n.ID)
			})
			if len(free) == 0 {
				break
			}
			if usable := slices.DeleteFunc(slices.Clone(free), func(n *Node) bool { return o.Avoids(n.ID) }); len(usable) > 0 {
				free = usable
			}
			best := slices.MinFunc(free, func(a, b *Node) int {
				return cmp.Or(inRack(a)-inRack(b), a.Replicas+added[a.ID]-b.Replicas-added[b.ID])
			})
			to = append(to, best.ID)
			added[best.ID]++
		}
		if more := len(to) - len(p.Replicas); more > 0 && len(to) == 3 {
			rows = append(rows, PlannedMove{Topic: topic, Partition: p.Partition, From: p.Replicas,
				To: to, Bytes: int64(more) * o.bytes[of]})
		}
	}
	return t.TopicID, rows
}

// largest returns the topic that takes the most of a node's disk, empty if the node has none.
// Internal and hidden topics are left out.
func (o *Overview) largest(node int32) (topic string) {
	var most int64
	for _, held := range o.held[node] {
		var bytes int64
		for _, p := range held.Partitions {
			bytes += p.Size
		}
		if t := o.topic(held.Topic); t != nil && !t.IsInternal && bytes > most {
			topic = held.Topic
			most = bytes
		}
	}
	return topic
}
