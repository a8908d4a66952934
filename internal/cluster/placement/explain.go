package placement

import (
	"fmt"
	"slices"
)

// Explain describes a partition's placement for an operator, with one line per node: why the node holds a replica, or
// why it does not.
func Explain(s State, topic string, index int32) []string {
	p := newPlanner(s, 0)
	k := slices.IndexFunc(p.parts, func(x Partition) bool { return x.Topic == topic && x.Index == index })
	if k < 0 {
		return nil
	}
	part := &p.parts[k]
	var out []string
	for i, id := range part.Nodes {
		n := p.node(id)
		if n == nil {
			out = append(out, fmt.Sprintf("node %d holds it, and is not registered any more", id))
			continue
		}
		line := fmt.Sprintf("node %d holds it", id)
		if i == 0 {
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
func (n *load) describe(part *Partition) string {
	text := fmt.Sprintf("; %d replicas, %d of %s", n.replicas, n.topics[part.Topic], part.Topic)
	if n.Rack != "" {
		text += fmt.Sprintf(", rack %s", n.Rack)
	}
	if full := n.Full(); full >= 0 {
		text += fmt.Sprintf(", disk %d%% full", full)
	}
	return text
}

// against says why a replica of a partition does not move to a node.
func (p *planner) against(part *Partition, n *load) string {
	switch {
	case !n.Up:
		return "it can't be reached"
	case n.Leaving:
		return "it is to hold nothing"
	case n.Avoided:
		return "it lacks a listener of the other nodes"
	case part.Changing:
		return "the partition's replicas are being changed"
	case p.away() != nil:
		return fmt.Sprintf("nothing moves for balance while node %d can't be reached", p.away().ID)
	case !n.takes(part.Bytes, targetMark):
		return fmt.Sprintf("its disk would be more than %d%% full", targetMark)
	}
	crowded := true
	slack := p.slack(func(n *load) int { return n.replicas })
	for i, id := range part.Nodes {
		have := p.node(id)
		if have == nil || p.crowding(with(part.Nodes, i, n.ID)) > p.crowding(part.Nodes) {
			continue
		}
		crowded = false
		if have.replicas-n.replicas > slack {
			return "a replica may move here soon, because it holds fewer replicas"
		}
	}
	if crowded {
		return "the partition would be in fewer racks"
	}
	return "moving would bring nothing"
}
