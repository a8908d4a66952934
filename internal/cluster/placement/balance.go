package placement

import (
	"fmt"
	"math"
	"slices"
)

const (
	// sampleSize is how many useful moves between two nodes are compared, which bounds the time to plan one move.
	sampleSize = 64
	// sampleStride is the distance between two sampled replicas. It is a prime above any number of replicas, so the
	// search visits each replica once, and mixes the topics.
	sampleStride = 15_485_863
	// negligibleBytes is the size up to which a replica counts as empty. It may overshoot a share, and need not wait.
	negligibleBytes = 1 << 20
)

// replicaBalancer moves replicas until every node is within the tolerance of its share of each resource, or until no
// move helps. It repeats three steps: find the node that is furthest from a share, find a partner for it, and find the
// replica that suits both best. Its slices are indexed by node.index.
type replicaBalancer struct {
	*planner
	measures  bool // it only looks for moves, and disregards what postpones them
	movable   [][]replica
	settled   [][resources]bool // the node has no partner left for the resource
	exhausted [][]bool          // no move helps from the first node to the second
}

// replica is a replica that may move. It repeats the facts about its partition by which moves are ranked.
type replica struct {
	part  *partition
	topic *topic
	size  float64
	leads bool
}

func (p *planner) balanceReplicas() {
	b := replicaBalancer{planner: p, settled: make([][resources]bool, len(p.nodes))}
	for !p.full() {
		n, r := b.furthest()
		if n == nil {
			return
		}
		if b.movable == nil {
			b.prepare()
		}

		from, to := b.pair(n, r)
		if from == nil {
			b.settled[n.index][r] = true
			continue
		}

		i := b.pick(from, to)
		if i < 0 {
			b.exhausted[from.index][to.index] = true
			continue
		}
		b.transfer(from, to, i, r)
	}
}

// imbalances reports, by node.index and resource, whether a node is beyond its threshold and a move would help. An
// imbalance that no move reduces must not make a node due, or its other replicas would follow each passing change.
func (p *planner) imbalances(h History) [][resources]bool {
	b := replicaBalancer{planner: p, measures: true}
	uneven := make([][resources]bool, len(p.nodes))
	for i, n := range p.nodes {
		for r := range resources {
			threshold := h[n.ID].Imbalances[r].threshold()
			uneven[i][r] = n.receives() && math.Abs(n.deviation(r)) > threshold && b.canImprove(n, r)
		}
	}
	return uneven
}

// canImprove reports whether a move helps a node with a resource.
func (b *replicaBalancer) canImprove(n *node, r resource) bool {
	if b.movable == nil {
		b.prepare()
	}

	for from, to := b.pair(n, r); from != nil; from, to = b.pair(n, r) {
		if b.pick(from, to) >= 0 {
			return true
		}
		b.exhausted[from.index][to.index] = true
	}
	return false
}

// waits reports whether no data may be copied between two nodes for the sake of their bytes yet.
func (b *replicaBalancer) waits(from, to *node) bool {
	return !b.measures && from.Wait > 0 && to.Wait > 0
}

// evensDueCount reports whether a move helps a node whose replica count is due.
func (p *planner) evensDueCount(from, to *node) bool {
	return (from.CountIsDue && from.deviation(replicaCount) > p.tolerance) || (to.CountIsDue && to.excess(replicaCount) < 0)
}

// mayPair reports whether replicas may move between two nodes for the sake of a resource. Nodes that wait may still
// even out their counts with empty replicas, which is cheaper now than later.
func (b *replicaBalancer) mayPair(from, to *node, r resource) bool {
	switch {
	case b.exhausted[from.index][to.index] || !from.receives() || !to.accepts(0):
		return false
	case to.Degraded && !b.measures:
		return false
	case b.waits(from, to):
		return r == replicaCount && (b.state.DiskWait == 0 || b.evensDueCount(from, to))
	case b.measures:
		return true

	// A move must help the node that is due, which would otherwise pass replicas on between nodes that wait. It takes
	// a little more than its share from a node that would be left with an imbalance, but not enough to pass any on.
	case from.Wait > 0:
		return to.excess(r) < 0 || (from.deviation(r) > lastingTolerance && to.deviation(r) < b.tolerance/3)
	case to.Wait > 0:
		return from.deviation(r) > b.tolerance
	}
	return true
}

// prepare builds the tables that a balanced cluster does not need.
func (b *replicaBalancer) prepare() {
	for _, n := range b.nodes {
		b.movable = append(b.movable, make([]replica, 0, n.replicas()))
		b.exhausted = append(b.exhausted, make([]bool, len(b.nodes)))
	}

	for _, part := range b.parts {
		blocked := part.busy() && !b.advances(part)
		if blocked || part.fixed() || !part.hasQuorum() {
			continue
		}
		for _, n := range part.on {
			if n.receives() && !slices.Contains(part.Gaining, n.ID) {
				b.movable[n.index] = append(b.movable[n.index], replica{part, part.topic, part.size(), n == part.on[0]})
			}
		}
	}
}

// furthest returns the node and resource with the largest deviation beyond the tolerance, or nil.
func (b *replicaBalancer) furthest() (worst *node, of resource) {
	largest := b.tolerance
	for _, n := range b.nodes {
		for r := range resources {
			distance := math.Abs(n.deviation(r))
			if distance > largest && n.receives() && !b.settled[n.index][r] {
				largest = distance
				worst = n
				of = r
			}
		}
	}
	return worst, of
}

// pair returns n and its best partner, in the direction of the move, or nil. A partner in the same rack comes first,
// as long as the move brings both nodes closer to their shares.
func (b *replicaBalancer) pair(n *node, r resource) (from, to *node) {
	var best choice[[2]*node]
	for _, other := range b.nodes {
		ends := [2]*node{n, other}
		if n.excess(r) < 0 {
			ends = [2]*node{other, n}
		}
		source := ends[0]
		sink := ends[1]

		if !b.uneven(source, sink, r) || !b.mayPair(source, sink, r) {
			continue
		}
		helpsBoth := source.excess(r) >= 0.5 && sink.excess(r) <= -0.5
		best.offer(ends, rank{penalty(!helpsBoth || source.Rack != sink.Rack), sink.deviation(r) - source.deviation(r)})
	}
	return best.value[0], best.value[1]
}

// uneven reports whether one of two nodes is outside the tolerance, and they differ by more than that too. All nodes
// may be above their shares, for example beside a node whose disk is full.
func (p *planner) uneven(from, to *node, r resource) bool {
	over := from.deviation(r)
	under := -to.deviation(r)
	return max(over, under) > p.tolerance && over+under > p.tolerance
}

// pick returns the index in movable of the best replica to move between two nodes, or -1 if none helps.
func (b *replicaBalancer) pick(from, to *node) int {
	// Replicas of the ideal size close the gaps in count and in bytes together, so that none has to move back.
	countGap := from.excess(replicaCount) - to.excess(replicaCount)
	bytesGap := from.excess(storedBytes) - to.excess(storedBytes)
	ideal := max(0, bytesGap) / max(2, countGap)

	// Unusually large replicas move first, because they no longer fit once the gap has narrowed.
	large := max(2*ideal, 2*tolerance*to.share[storedBytes])
	room := min(from.excess(storedBytes), -to.excess(storedBytes)) + tolerance*to.share[storedBytes]

	// A node that waits gets nothing back, so giving more than this would leave it with an imbalance.
	spare := from.excess(storedBytes) + tolerance*from.scale[storedBytes]

	best := choice[int]{value: -1}
	held := b.movable[from.index]
	start := int64(from.replicas()+2*to.replicas()) * sampleSize
	bytesWait := b.waits(from, to)
	onlyEmpty := bytesWait && !b.evensDueCount(from, to)
	sampled := 0
	for step := 0; step < len(held) && sampled < sampleSize; step++ {
		i := int((start + int64(step)) * sampleStride % int64(len(held)))
		part := held[i].part
		size := held[i].size
		waits := onlyEmpty && (size > negligibleBytes || part.Unreported)
		if waits || !b.reducesImbalance(from, to, size) {
			continue
		}

		urgency := 0.0
		if size > large && size <= room {
			urgency = size
		}
		r := rank{
			penalty(bytesWait && part.Unreported),
			penalty(bytesWait) * max(size, negligibleBytes), // The smallest replicas even out a count.
			penalty(from.Wait > 0 && size > max(spare, negligibleBytes)),
			penalty(!b.lacksTopic(held[i].topic, from, to)),
			-urgency,
			penalty(size > max(room, negligibleBytes)),
			b.topicEffect(held[i].topic, from, to),
			math.Abs(size - ideal),
			penalty(held[i].leads), // Its leadership would have to move at once.
		}

		// The partition itself is read last, because that is a cache miss in a large cluster.
		if best.found && !r.before(&best.rank) {
			sampled++
		} else if part.mayRebalance(from, to) {
			sampled++
			best.offer(i, r)
		}
	}
	return best.value
}

func (p *planner) reducesImbalance(from, to *node, size float64) bool {
	return p.cost(from, -1, size)+p.cost(to, 1, size) < 0
}

// mayRebalance reports whether a replica can move without harm to a goal that outranks balance.
func (p *partition) mayRebalance(from, to *node) bool {
	return !p.has(to) && p.crowding(from, to) <= 0 && to.accepts(p.Bytes) && !p.losesLeaderRack(from, to)
}

// lacksTopic reports whether the node to has too few replicas of a topic to lead its share, while from has plenty.
func (p *planner) lacksTopic(t *topic, from, to *node) bool {
	lacks := float64(t.on(to).replicas)+0.5 < p.topicShare(t, to)/3
	return lacks && float64(t.on(from).replicas-1) >= p.topicShare(t, from)/2
}

// topicEffect grades what a move does to the spread of a topic; lower is better. A node can lead its share of a topic
// only if it has enough of the replicas. The grades are coarse, so that they leave a choice of sizes.
func (p *planner) topicEffect(t *topic, from, to *node) float64 {
	sourceShare := p.topicShare(t, from)
	sinkShare := p.topicShare(t, to)
	sourceHas := float64(t.on(from).replicas)
	sinkHas := float64(t.on(to).replicas)
	gap := (sourceHas - sourceShare) - (sinkHas - sinkShare)

	switch {
	case sourceShare >= 2 && sourceHas-1 < sourceShare/2:
		return 4 // The source would keep less than half of its share.
	case gap < 0.5:
		return 3 // The topic becomes less even.
	case gap < 1.5:
		return 2 // The nodes trade places.
	case sinkHas >= sinkShare*2/3:
		return 1 // The topic becomes more even.
	}
	return 0 // The sink is far below its share.
}

// transfer moves the replica with index i in movable, for the sake of resource r.
func (b *replicaBalancer) transfer(from, to *node, i int, r resource) {
	held := b.movable[from.index]
	part := held[i].part
	last := len(held) - 1
	held[i] = held[last]
	b.movable[from.index] = slices.Delete(held, last, last+1)

	from.exchanges = true
	to.exchanges = true
	if part.busy() {
		// Another replica of the partition is moving, so this move is left to a later plan. The model counts it now,
		// or less suitable replicas would take its place meanwhile.
		part.assign(part.replacing(from, to))
		return
	}
	b.move(part, part.replacing(from, to), Even, "node %d holds %s, node %d %s", from.ID, from.holding(r), to.ID, to.holding(r))
}

// holding describes a node's load and share of a resource.
func (n *node) holding(r resource) string {
	if r == storedBytes {
		return fmt.Sprintf("%d MiB (share %d)", int64(n.load[r])>>20, int64(n.share[r])>>20)
	}
	return fmt.Sprintf("%d replicas (share %d)", n.replicas(), int(math.Round(n.share[r])))
}
