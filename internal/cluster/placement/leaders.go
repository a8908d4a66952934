package placement

import (
	"cmp"
	"slices"
)

// minRate is the smallest difference in write throughput between two nodes, in bytes per second, that justifies
// a leadership transfer.
const minRate = 1 << 20

// spreadLeaders changes the order of preference of replicas, so that nodes lead equally many
// partitions, and then equal traffic.
func (p *planner) spreadLeaders() {
	slack := p.slack(func(n *load) int { return n.leaders })
	for !p.full() && p.evenLeaders(slack) {
	}
	for !p.full() && p.evenRates() {
	}
}

// evenLeaders plans one preferred leader change between two nodes whose leader counts differ by more than slack. It
// reports whether it found one.
func (p *planner) evenLeaders(slack int) bool {
	byLoad := slices.Clone(p.nodes)
	slices.SortStableFunc(byLoad, func(a, b *load) int { return cmp.Compare(b.leaders, a.leaders) })
	for _, from := range byLoad {
		for _, to := range slices.Backward(byLoad) {
			if from.leaders-to.leaders <= slack {
				break
			}
			if !to.receives() {
				continue
			}
			for k := range p.parts {
				if part := &p.parts[k]; leads(part, from, to) {
					a, b := from.leaders, to.leaders
					p.change(part, prefer(part.Nodes, to.ID), Leaders, "node %d is the preferred leader of %d partitions, node %d of %d", from.ID, a, to.ID, b)
					return true
				}
			}
		}
	}
	return false
}

// evenRates swaps the preferred leaders of two partitions between the node with the highest write throughput and
// another node, if the swap at least halves the difference between the two nodes. A swap keeps the leader counts
// even. The result says whether a swap was planned.
func (p *planner) evenRates() bool {
	byRate := slices.DeleteFunc(slices.Clone(p.nodes), func(n *load) bool { return n.Avoided })
	if len(byRate) < 2 {
		return false
	}
	slices.SortStableFunc(byRate, func(a, b *load) int { return cmp.Compare(b.rate, a.rate) })
	from := byRate[0]
	for _, to := range slices.Backward(byRate) {
		gap := from.rate - to.rate
		if gap < max(minRate, from.rate/4) {
			break
		}
		if !to.receives() {
			continue
		}
		var give, take *Partition
		for k := range p.parts {
			part := &p.parts[k]
			// A partition with more traffic than the difference would only reverse the imbalance.
			if leads(part, from, to) && part.Rate <= gap*3/4 && (give == nil || part.Rate > give.Rate) {
				give = part
			}
			if leads(part, to, from) && (take == nil || part.Rate < take.Rate) {
				take = part
			}
		}
		if give == nil || take == nil || give.Rate-take.Rate < gap/4 {
			continue
		}
		a, b := from.rate, to.rate
		p.change(give, prefer(give.Nodes, to.ID), Leaders, "node %d leads partitions with %d KB/s, node %d with %d KB/s", from.ID, a/1000, to.ID, b/1000)
		p.change(take, prefer(take.Nodes, from.ID), Leaders, "in exchange for %s", give)
		return true
	}
	return false
}

// leads reports whether from is the partition's preferred leader, and the planner may give that role to the node to.
func leads(part *Partition, from, to *load) bool {
	return !part.Changing && !part.Pinned && part.Nodes[0] == from.ID && slices.Contains(part.Nodes[1:], to.ID)
}

// prefer returns a copy of nodes with id swapped to the front.
func prefer(nodes []int32, id int32) []int32 {
	out := slices.Clone(nodes)
	i := slices.Index(out, id)
	out[0], out[i] = out[i], out[0]
	return out
}
