package placement

import (
	"fmt"
	"slices"
)

// Explain describes a partition's placement for an operator, with one line per node: why the node holds a replica, or
// why it does not.
func Explain(s State, topic string, index int32) []string {
	p := newPlanner(s, 0)
	k := slices.IndexFunc(p.parts, func(x *partition) bool { return x.Topic == topic && x.Index == index })
	if k < 0 {
		return nil
	}

	part := p.parts[k]
	var out []string
	for _, id := range part.Nodes {
		n := p.node(id)
		if n.rack < 0 {
			out = append(out, fmt.Sprintf("node %d holds it, and is not registered any more", id))
			continue
		}
		line := fmt.Sprintf("node %d holds it", id)
		if n == part.leader() {
			line = fmt.Sprintf("node %d holds it, and should lead it: it is the preferred leader of %d partitions", id, n.leaders)
		}
		out = append(out, line+n.describe(part))
	}

	for _, n := range p.nodes {
		if slices.Contains(part.Nodes, n.ID) {
			continue
		}
		if slices.Contains(part.Losing, n.ID) {
			out = append(out, fmt.Sprintf("node %d holds it until its move has ended%s", n.ID, n.describe(part)))
			continue
		}
		out = append(out, fmt.Sprintf("node %d does not%s: %s", n.ID, n.describe(part), p.against(part, n)))
	}
	return out
}

// describe states a node's load, for comparison.
func (n *node) describe(part *partition) string {
	text := fmt.Sprintf("; %d replicas, %d of %s", n.replicas(), part.topic.on(n).replicas, part.Topic)
	if n.Rack != "" {
		text += fmt.Sprintf(", rack %s", n.Rack)
	}
	if full := n.Full(); full >= 0 {
		text += fmt.Sprintf(", disk %d%% full", full)
	}
	return text
}

// against says why a replica of a partition does not move to a node.
func (p *planner) against(part *partition, n *node) string {
	switch {
	case !n.Up:
		return "it can't be reached"
	case n.Leaving:
		return "it is to hold nothing"
	case n.Avoided:
		return "it lacks a listener of the other nodes"
	case part.Changing:
		return "the partition's replicas are being changed"
	case part.Pinned:
		return "the topic's replicas are pinned"
	case p.away() != nil:
		return fmt.Sprintf("nothing moves for balance while node %d can't be reached", p.away().ID)
	case p.state.RackWait > 0:
		return "nothing moves for balance until the rack labels have stopped changing"
	case n.Degraded:
		return "it is degraded"
	case slices.ContainsFunc(part.on, func(from *node) bool { return p.maySpread(part, from, n) }):
		return "a replica may move here soon, because the partition would be in more racks"
	case !n.hasMemory():
		return "it has no memory for more replicas"
	case !n.fits(part.Bytes, TargetMark):
		return fmt.Sprintf("its disk would be more than %d%% full", TargetMark)
	}

	reason := "the partition would be in fewer racks"
	for _, from := range part.on {
		if part.crowding(from, n) > 0 {
			continue
		}

		reason = "moving would bring nothing"
		uneven := p.uneven(from, n, replicaCount) || p.uneven(from, n, storedBytes)
		if uneven && from.receives() && part.mayRebalance(from, n) && p.reducesImbalance(from, n, part.size()) {
			hasData := part.Bytes > negligibleBytes || part.Unreported
			if from.Wait > 0 && n.Wait > 0 && hasData && !p.evensDueCount(from, n) {
				return "it holds less of its share, but data are copied only for a large imbalance that lasts"
			}
			return "a replica may move here soon, because it holds less of its share"
		}
	}
	return reason
}
