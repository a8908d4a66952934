package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/config"
)

// Remainder simulates moving all replicas off the leaving nodes. The result has no moves, and describes the
// partitions that remain there.
func Remainder(s State) Plan {
	// An evacuation starts from the target of a running reassignment.
	s.Partitions = slices.Clone(s.Partitions)
	for i := range s.Partitions {
		s.Partitions[i].Changing = false
		s.Partitions[i].Stalled = false
	}

	p := newPlanner(s, math.MaxInt)
	p.repeat(p.evacuate)
	return p.plan
}

// Stuck describes each partition that can't move off a leaving node, for any reason.
func Stuck(s State) []string {
	rest := Remainder(s)
	return append(rest.Stuck, rest.Deferred...)
}

// evacuate moves each partition off one leaving node. A blocked reassignment may never finish, and can't always be
// cancelled. So it gets a new target, first without the leaving nodes, and then without those that have failed.
func (p *planner) evacuate() {
	if !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.Leaving }) {
		return
	}

	var due []*partition
	for _, part := range p.parts {
		if part.firstToLeave() == nil {
			p.replaceFailedTarget(part)
			continue
		}

		blocked := part.Changing && (p.state.goneTarget(part.Partition) != nil || p.state.Waits(part.Partition))
		if blocked || part.canMove() {
			due = append(due, part)
		}
	}

	slices.SortStableFunc(due, byUrgency)
	for _, part := range due {
		if p.full() {
			return
		}
		p.evacuateReplica(part, part.firstToLeave())
	}
}

// byUrgency puts the partitions that lack a replica already first, and then internal topics. Large partitions come
// before small ones, which can fill the gaps that are left.
func byUrgency(a, b *partition) int {
	return cmp.Or(
		cmp.Compare(penalty(a.firstToLeave().Up), penalty(b.firstToLeave().Up)),
		cmp.Compare(penalty(!a.Internal), penalty(!b.Internal)),
		cmp.Compare(b.Bytes, a.Bytes),
	)
}

// firstToLeave returns a leaving node with a replica, or nil. A node that can't be reached comes first, because the
// partition lacks that replica already.
func (p *partition) firstToLeave() (first *node) {
	for _, n := range p.on {
		if n.Leaving && !n.Up {
			return n
		}
		if n.Leaving && first == nil {
			first = n
		}
	}
	return first
}

// evacuateReplica replaces or drops the replica on a leaving node, or adds to the plan why neither is possible.
func (p *planner) evacuateReplica(part *partition, from *node) {
	mark := p.state.markToReplace(&from.Node)
	if to := p.evacuationTarget(part, from, mark); to != nil {
		why := "node %d is to hold nothing"
		if from.Absent {
			why += ", because it has been offline for too long"
		}
		p.move(part, p.preferExisting(part.replacing(from, to), to), Empty, why, from.ID)
		return
	}

	if dropped := p.toDrop(part, from); dropped != nil {
		rest := slices.DeleteFunc(slices.Clone(part.on), func(n *node) bool { return n == dropped })
		p.move(part, rest, Empty, "node %d is to hold nothing, and there is no other node for this replica", dropped.ID)
		return
	}

	spare := func(n *node) bool { return n.receives() && !part.has(n) }
	hasMemory := func(n *node) bool { return spare(n) && n.below(n.MostReplicas) }
	list := &p.plan.Stuck
	cause := "there is no other node"
	switch {
	case slices.ContainsFunc(p.nodes, hasMemory):
		cause = fmt.Sprintf("no other node has disk space (up to %d%% full, with %d MiB free)", mark, config.DiskReserve>>20)
		if mark == TargetMark {
			list = &p.plan.Deferred
		}
	case slices.ContainsFunc(p.nodes, spare):
		cause = "no other node has memory"
	}
	*list = append(*list, fmt.Sprintf("%s has %d replicas, and %s for the one on node %d", part, len(part.on), cause, from.ID))
}

// evacuationTarget returns the node for a replica that must move, or nil. As a last resort an unreachable replica goes
// to an avoided node, because the partition is under-replicated. A sole replica does not, because that node would
// have to lead.
func (p *planner) evacuationTarget(part *partition, from *node, mark int64) *node {
	lastResort := !from.Up && from.Leaving && len(part.on) > 1
	return p.target(part, from, func(n *node) bool {
		hasFailed := slices.Contains(part.Abandoned, n.ID) && slices.Contains(part.Unhealthy, n.ID)
		return (lastResort || !n.Avoided) && !hasFailed && n.below(n.MostReplicas) && n.canTakeOver(part.Partition, mark)
	})
}

// toDrop returns a node whose replica a partition may give up without a new one, or nil. It prefers the node first.
func (p *planner) toDrop(part *partition, first *node) *node {
	if !part.Shrinks || len(part.on) < 2 {
		return nil
	}

	for _, n := range append([]*node{first}, part.on...) {
		if n.Leaving && p.mayDrop(part, n) {
			return n
		}
	}
	return nil
}

// mayDrop reports whether a partition may lose its replica on the leaving node n without a replacement.
//
// A new replica that has never caught up may be dropped, unless it was meant to replace another replica. Any other
// replica may be needed for a majority, even if its node is down now. Such a replica is dropped only if the cluster
// has too few nodes, which means that every undrained node already holds the partition. Those nodes must also be up,
// unless n is drained and down. This exception lets an operator drain dead nodes in any order.
func (p *planner) mayDrop(part *partition, n *node) bool {
	replaces := len(part.Losing) > 0
	if !replaces && slices.Contains(part.Gaining, n.ID) {
		return true
	}

	dead := !replaces && n.drained() && !n.Up
	return !slices.ContainsFunc(p.nodes, func(other *node) bool {
		holds := part.has(other) && (other.Up || dead)
		return !other.drained() && !holds
	})
}

// replaceFailedTarget gives a stalled reassignment another target if it keeps a replica on a leaving node.
func (p *planner) replaceFailedTarget(part *partition) {
	leaving := func(id int32) bool { return p.node(id).Leaving }
	if !part.Stalled || p.full() || !slices.ContainsFunc(slices.Concat(part.Losing, part.Abandoned), leaving) {
		return
	}

	failed, cause := part.failedTarget()
	if failed == nil {
		return
	}

	mark := int64(evacuationMark)
	for _, id := range part.Losing {
		mark = min(mark, p.state.markToReplace(&p.node(id).Node))
	}
	if to := p.evacuationTarget(part, failed, mark); to != nil {
		p.move(part, part.replacing(failed, to), Empty, "it is to leave a node, and node %d %s", failed.ID, cause)
	}
}

// failedTarget returns the node that keeps a stalled reassignment from ending and what is wrong with it, or nil. New
// replicas are the likelier cause, but an original replica may have to catch up too (see Waits).
func (p *partition) failedTarget() (failed *node, cause string) {
	const noSpace = "has no space for it"
	for _, n := range p.on {
		switch {
		case !slices.Contains(p.Gaining, n.ID):
		case !n.Up:
			return n, "can't be reached"
		case slices.Contains(p.Unhealthy, n.ID):
			return n, "can't run its replica"
		case !n.fits(0, evacuationMark): // A node rejects a copy that does not fit before its disk is full.
			return n, noSpace
		}
	}

	if i := slices.IndexFunc(p.on, (*node).tooFull); i >= 0 {
		return p.on[i], noSpace
	}
	return nil, ""
}

// preferExisting reorders nodes so that an existing replica, rather than the added one, is the preferred leader. It
// keeps the order if leadership would become unbalanced, and have to move back later.
func (p *planner) preferExisting(nodes []*node, added *node) []*node {
	if nodes[0] != added {
		return nodes
	}

	var best choice[*node]
	for _, n := range nodes[1:] {
		staysEven := added.Avoided || n.leaders <= added.leaders+p.leaderSlack(len(p.parts))
		if staysEven && !n.Leaving && !n.Avoided {
			best.offer(n, rank{float64(n.leaders)})
		}
	}
	if !best.found {
		return nodes
	}
	return ledBy(nodes, best.value)
}
