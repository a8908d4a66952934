package placement

import (
	"cmp"
	"math"
	"slices"
)

// Spread returns the nodes that each partition of s has once all are spread over the racks and nodes of s, as evenly
// as possible. Replicas on other nodes are replaced, and few others move. factor is the new replication factor, or 0
// to keep each partition's own. All nodes must be up, and there must be enough of them for every partition.
// A pinned partition only gains or loses replicas.
func Spread(s State, factor int) [][]int32 {
	p := &planner{cluster: newCluster(s.Nodes), state: &s, most: math.MaxInt}
	p.addPartitions(s.Partitions)
	for i, part := range p.parts {
		part.assign(p.resized(part, cmp.Or(factor, len(part.on)), i))
	}

	p.setShares()
	p.repeat(func() { p.run() })

	spread := make([][]int32, len(p.parts))
	for i, part := range p.parts {
		spread[i] = idsOf(part.on)
	}
	return spread
}

// resized returns factor registered nodes for a partition, with as many of its present ones as possible.
func (p *planner) resized(part *partition, factor, rotate int) []*node {
	nodes := slices.DeleteFunc(slices.Clone(part.on), func(n *node) bool { return !n.Up })
	for len(nodes) > factor {
		var surplus choice[int]
		for i, n := range slices.Backward(nodes) {
			isPinnedLeader := part.Pinned && i == 0
			surplus.offer(i, rank{penalty(isPinnedLeader), -float64(inRack(nodes, n.rack)), -n.load[replicaCount]})
		}
		nodes = slices.Delete(nodes, surplus.value, surplus.value+1)
	}

	topicLoad := func(n *node) float64 { return float64(part.topic.on(n).replicas) }
	tie := func(n *node) float64 { return p.turn(n, rotate) }
	for len(nodes) < factor {
		nodes = append(nodes, p.nextReplica(nodes, topicLoad, tie))
	}
	return nodes
}
