package placement

import (
	"math"
	"slices"
)

// newLeaderPlanner returns a planner that has no State and no limit of moves. It can only balance leaders.
func newLeaderPlanner(c *cluster, parts []Partition) *planner {
	p := &planner{cluster: c, most: math.MaxInt}
	p.addPartitions(parts)
	return p
}

// balanceLeaders reorders replicas, so that nodes lead equally many partitions of each topic, and then in total.
func (p *planner) balanceLeaders() {
	for _, t := range p.topics {
		if p.full() {
			return
		}

		count := func(n *node) int { return int(t.on(n).leaders) }
		leadsSeveral := func(part *partition) bool { return len(part.on) > 1 && count(part.leader()) > 1 }
		if slices.ContainsFunc(t.parts, leadsSeveral) {
			p.levelLeaders(t.parts, leaderScope{name: "partitions of this topic", count: count, allows: (*partition).mayLead})
		}
	}

	total := func(n *node) int { return n.leaders }
	p.levelLeaders(p.parts, leaderScope{name: "partitions", count: total, allows: (*partition).mayLeadEvenly})
}

// leaderScope is a set of partitions whose leaders should be even. Its slices are indexed by node.index.
type leaderScope struct {
	name   string
	count  func(*node) int              // how many of the partitions a node leads
	allows func(*partition, *node) bool // whether a node may become the leader

	mean    float64
	slack   int
	led     [][]*partition
	settled []bool // no chain of transfers from the node helps
}

// leaderSlack returns the tolerated difference between the leader counts of two nodes.
func (p *planner) leaderSlack(partitions int) int {
	return max(1, int(p.tolerance*float64(partitions)/float64(max(1, p.receivers()))))
}

// levelLeaders takes leaderships from the nodes that have the most, as long as they can reach a node with fewer.
func (p *planner) levelLeaders(parts []*partition, s leaderScope) {
	s.slack = p.leaderSlack(len(parts))
	s.mean = float64(len(parts)) / float64(max(1, p.receivers()))
	s.settled = make([]bool, len(p.nodes))
	s.led = p.byLeader(parts)

	for !p.full() {
		var from *node
		for i, n := range p.nodes {
			canGive := len(s.led[i]) > 0 && !s.settled[i]
			if canGive && (from == nil || s.count(n) > s.count(from)) {
				from = n
			}
		}
		if from == nil || s.count(from) <= s.slack {
			return
		}

		to, via := s.findChain(from)
		most := s.count(from)
		fewest := s.count(to)
		for n := to; n != from; {
			part := via[n.index]
			previous := part.leader()
			p.move(part, ledBy(part.on, n), Leaders,
				"node %d is the preferred leader of %d %s, node %d of %d", from.ID, most, s.name, to.ID, fewest)
			n = previous
		}
	}
}

// findChain searches breadth-first for a node with clearly fewer leaderships than from, which has the most. The two
// need not share a partition: each node between them takes one leadership and passes another on. via has the
// partition that each node of the chain takes.
//
// If there is no such node, findChain returns from. Then none of the visited nodes can reach one either.
func (s *leaderScope) findChain(from *node) (to *node, via []*partition) {
	enough := s.count(from) - s.slack
	to = from
	via = make([]*partition, len(s.settled))
	queue := []*node{from}
	for i := 0; i < len(queue); i++ {
		for _, part := range s.led[queue[i].index] {
			for _, n := range part.on {
				unvisited := n.receives() && n != from && via[n.index] == nil && !s.settled[n.index]
				if !unvisited || !s.allows(part, n) {
					continue
				}

				via[n.index] = part
				queue = append(queue, n)
				if s.count(n) < min(enough, s.count(to)) {
					to = n
				}
			}
			if to != from && float64(s.count(to)) < s.mean {
				return to, via
			}
		}
	}

	if to == from {
		for _, n := range queue {
			s.settled[n.index] = true
		}
	}
	return to, via
}

// byLeader returns the partitions whose leader may change, by the node.index of that leader.
func (p *planner) byLeader(parts []*partition) [][]*partition {
	led := make([][]*partition, len(p.nodes)+1)
	for _, part := range parts {
		if len(part.on) > 1 && !part.busy() && !part.fixed() {
			i := part.leader().index
			led[i] = append(led[i], part)
		}
	}
	return led
}

// mayLead reports whether the plan may make n the leader of a partition that byLeader has returned.
func (p *partition) mayLead(n *node) bool {
	return !p.planned && p.has(n) && n.receives() && !n.outOfSpace() && p.rackRank(n) <= p.rackRank(p.leader())
}

// mayLeadEvenly is mayLead if the leaders of the partition's topic must not become less even.
func (p *partition) mayLeadEvenly(n *node) bool {
	return p.mayLead(n) && p.topic.on(n).leaders < p.topic.on(p.leader()).leaders
}

// ledBy returns a copy of nodes with leader moved to the front.
func ledBy(nodes []*node, leader *node) []*node {
	i := slices.Index(nodes, leader)
	return slices.Concat(nodes[i:i+1], nodes[:i], nodes[i+1:])
}
