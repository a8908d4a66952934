package placement

import (
	"cmp"
	"slices"
)

// relieveDisks moves the largest partitions off disks that are nearly full.
func (p *planner) relieveDisks() {
	for _, from := range p.nodes {
		if from.Up && !from.Leaving && from.Full() >= FullMark {
			p.relieve(from)
		}
	}
}

func (p *planner) relieve(from *node) {
	if p.full() || !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.accepts(0) }) {
		return
	}

	var held []*partition
	for _, part := range p.parts {
		if part.has(from) && part.Bytes > 0 && !part.Pinned && part.canMove() {
			held = append(held, part)
		}
	}
	slices.SortStableFunc(held, func(a, b *partition) int { return cmp.Compare(b.Bytes, a.Bytes) })

	for _, part := range held {
		if p.full() || from.relieved() {
			return
		}

		to := p.target(part, from, func(n *node) bool { return n.accepts(part.Bytes) && part.crowding(from, n) <= 0 })
		if to != nil {
			p.move(part, part.replacing(from, to), Disks,
				"the disk of node %d is %d%% full, that of node %d %d%%", from.ID, from.Full(), to.ID, to.Full())
		}
	}
}

// relieved says whether a disk has enough space once the replicas that leave it are gone.
func (n *node) relieved() bool {
	return (n.DiskSize-n.DiskFree-n.Outgoing)*100 < n.DiskSize*relievedMark
}

// spreadRacks moves replicas that share a rack to racks where the partition has fewer. Internal topics come first.
func (p *planner) spreadRacks() {
	for _, internal := range []bool{true, false} {
		for _, part := range p.parts {
			if p.full() {
				return
			}
			if part.Internal == internal && !part.fixed() && part.canMove() {
				p.spreadPartition(part)
			}
		}
	}
}

func (p *planner) spreadPartition(part *partition) {
	// The most loaded node of the most crowded rack gives up its replica. A tie spares the preferred leader.
	var source choice[*node]
	for _, n := range slices.Backward(part.on) {
		if together := inRack(part.on, n.rack); together > 1 {
			source.offer(n, rank{-float64(together), penalty(n.Up), p.cost(n, -1, part.size())})
		}
	}
	from := source.value
	safer := func(rack []*node) bool { return len(rack) > 0 && part.crowding(from, rack[0]) < 0 }
	if from == nil || !slices.ContainsFunc(p.racks, safer) {
		return
	}

	to := p.target(part, from, func(n *node) bool { return p.maySpread(part, from, n) })
	if to == nil {
		p.crowded++
		return
	}
	p.move(part, part.replacing(from, to), Racks, "rack %q has several of its replicas, and rack %q fewer", from.Rack, to.Rack)
}

// maySpread reports whether a move improves rack safety, and the node to has room for it.
func (p *planner) maySpread(part *partition, from, to *node) bool {
	hasRoom := to.hasMemory() && to.fits(part.Bytes, p.markToSpread(part))
	return hasRoom && to.receives() && !to.Degraded && part.crowding(from, to) < 0
}

// markToSpread returns the usage, in percent, up to which disks take a partition for the sake of rack safety. That
// outranks balance, so it may use more space, except for the space that the rebuild of a rack leaves to producers.
func (p *planner) markToSpread(part *partition) int64 {
	switch {
	case p.rebuildsRack:
		return TargetMark
	case part.Internal:
		return evacuationMark
	case p.rebuildsNode:
		return TargetMark // The rebuild has filled a disk to FullMark, which must not get more whenever its usage dips.
	}
	return FullMark
}
