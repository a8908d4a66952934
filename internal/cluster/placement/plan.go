package placement

import (
	"fmt"
	"slices"
)

// planner simulates a plan, move by move, so that each one takes the ones before it into account.
type planner struct {
	*cluster
	state  *State // the state before the plan, which is never modified
	parts  []*partition
	topics []*topic

	totalShare, totalScale amounts // the sums over all nodes
	rebuildsNode           bool    // a node has been offline for a long time
	rebuildsRack           bool    // so has a rack

	tolerance float64
	most      int // the maximum number of moves
	plan      Plan
	crowded   int // the partitions that no node has room to spread over more racks
}

// Make plans the next reassignments, with most as their approximate limit. A plan has at most one move for each
// partition, so a cluster may need several plans.
func Make(s State, most int) Plan { return newPlanner(s, most).run() }

func (p *planner) run() Plan {
	p.placeReplicas()
	p.plan.Finished = p.finished()
	if p.away() == nil && !slices.ContainsFunc(p.parts, p.advances) {
		p.balanceLeaders()
		p.balanceTraffic()
	}
	return p.plan
}

// placeReplicas plans the moves that copy data.
func (p *planner) placeReplicas() {
	p.evacuate()
	p.relieveDisks()
	if p.away() != nil {
		return // The node will probably return, which may restore the balance.
	}
	if p.state.RackWait > 0 {
		return // Half of a new layout may need quite different moves than all of it.
	}

	p.spreadRacks()
	p.balanceReplicas()
}

// finished returns Plan.Finished. The model counts the reassignments in progress as ended, so they keep no node due.
func (p *planner) finished() (ids []int32) {
	if p.away() != nil || p.state.RackWait > 0 || p.full() {
		return nil
	}

	for _, n := range p.nodes {
		if n.receives() && !n.Degraded && !n.exchanges {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func newPlanner(s State, most int) *planner {
	p := &planner{cluster: newCluster(s.Nodes), state: &s, most: most, tolerance: tolerance}
	p.rebuildsNode = slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Absent })
	p.rebuildsRack = slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Absent && s.rackOffline(n.Rack) })
	p.addPartitions(s.Partitions)
	p.setShares()
	return p
}

// addPartitions builds the model of the partitions and their topics, and adds them to the nodes' loads.
func (p *planner) addPartitions(all []Partition) {
	topics := map[string]*topic{}
	parts := make([]partition, len(all))
	p.parts = make([]*partition, len(all))
	for i := range all {
		t := topics[all[i].Topic]
		if t == nil {
			t = &topic{}
			topics[all[i].Topic] = t
			p.topics = append(p.topics, t)
		}

		parts[i] = partition{Partition: &all[i], topic: t, on: p.resolve(all[i].Nodes)}
		p.parts[i] = &parts[i]
		t.parts = append(t.parts, &parts[i])
	}

	for _, t := range p.topics {
		if len(t.parts) > smallTopic {
			t.tallies = make([]tally, len(p.nodes)+1)
		}
	}
	for _, part := range p.parts {
		part.count(1)
	}
}

// nextPlan starts an empty plan, as if the planned moves had ended. The disk space that they free stays in use.
func (p *planner) nextPlan() {
	p.plan = Plan{}
	for _, part := range p.parts {
		part.planned = false
	}
}

// repeat runs a step on one new plan after the other, until it adds no move.
func (p *planner) repeat(step func()) {
	step()
	for len(p.plan.Moves) > 0 {
		p.nextPlan()
		step()
	}
}

// away returns a node that can't be reached and is expected back, or nil.
func (p *planner) away() *node {
	if i := slices.IndexFunc(p.nodes, func(n *node) bool { return !n.Up && !n.Leaving }); i >= 0 {
		return p.nodes[i]
	}
	return nil
}

// advances reports whether a partition has a reassignment that is expected to end.
func (p *planner) advances(part *partition) bool {
	return part.planned || (part.Changing && !p.state.Waits(part.Partition))
}

// full reports whether the plan has reached its limit of moves.
func (p *planner) full() bool { return len(p.plan.Moves) >= p.most }

// move adds a move to the plan, and updates the model.
func (p *planner) move(part *partition, nodes []*node, goal Goal, format string, args ...any) {
	lacksData := func(n *node) bool { return !part.has(n) && !slices.Contains(part.Losing, n.ID) }
	p.plan.Moves = append(p.plan.Moves, Move{
		Topic: part.Topic, Index: part.Index, Nodes: idsOf(nodes),
		Goal: goal, Why: fmt.Sprintf(format, args...), Copies: slices.ContainsFunc(nodes, lacksData),
	})

	part.assign(nodes)
	part.planned = true
}

// target returns the best eligible node for the replica that has to leave the node from, or nil.
//
// Rack safety comes first, except in the rebuild of a single offline node. All of its data could go to the one other
// node of its rack, whose disk nothing could relieve afterwards.
func (p *planner) target(part *partition, from *node, eligible func(*node) bool) *node {
	rebuilds := from.Absent && !part.Internal && !p.state.rackOffline(from.Rack)
	var best choice[*node]
	for _, n := range p.nodes {
		if part.has(n) || !eligible(n) {
			continue
		}

		// The balancer would have to move replicas off a node that exceeds its share, which copies data twice.
		bytesAfter := (n.excess(storedBytes) + part.size()) / n.scale[storedBytes]
		exceedsShare := n.excess(replicaCount) >= 0 || bytesAfter > p.tolerance
		hasTopicShare := float64(part.topic.on(n).replicas) >= p.topicShare(part.topic, n)
		best.offer(n, rank{
			2*penalty(n.Avoided) + penalty(rebuilds && n.Degraded),
			penalty(!slices.Contains(part.Losing, n.ID)),
			penalty(rebuilds) * n.overfill(part.toCopy(n.ID)),
			float64(part.crowding(from, n)),
			penalty(n.Degraded || !n.accepts(part.toCopy(n.ID))),
			penalty(part.losesLeaderRack(from, n)),
			penalty(exceedsShare),
			penalty(exceedsShare || n.rack != from.rack),
			penalty(exceedsShare || hasTopicShare),
			p.cost(n, 1, part.size()),
		})
	}
	return best.value
}
