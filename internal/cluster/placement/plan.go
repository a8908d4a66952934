package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// planner simulates a plan, move by move, so that each one takes the ones before it into account.
type planner struct {
	*State         // the state before the plan
	nodes  []*load // by id
	parts  []Partition
	most   int // the maximum number of reassignments
	plan   Plan
	racks  int // the number of racks whose nodes may hold replicas
}

// load is a node with the replicas, leaderships and write throughput that it has after the moves planned so far.
type load struct {
	Node
	replicas, leaders int
	rate              int64
	topics            map[string]int // replicas by topic
}

// Stuck describes each partition that can't move off a leaving node, because no other node can take it.
func Stuck(s State) []string {
	p := newPlanner(s, math.MaxInt)
	for { // a pass takes each partition off one node
		p.plan = Plan{}
		if p.empty(); len(p.plan.Moves) == 0 {
			return p.plan.Stuck
		}
		for k := range p.parts {
			p.parts[k].Changing = s.Partitions[k].Changing
		}
	}
}

// Make plans the next reassignments, with most as their approximate limit. Each one that evens out load scans all
// partitions.
func Make(s State, most int) Plan {
	p := newPlanner(s, most)
	p.empty()
	p.relieveDisks()
	if p.away() != nil {
		return p.plan // The node will probably return, which may restore the balance.
	}
	p.spreadRacks()
	p.even()
	moves := func(x Partition) bool { return x.Changing && !s.Waits(&x) }
	if len(p.plan.Moves) == 0 && !slices.ContainsFunc(p.parts, moves) {
		p.spreadLeaders()
	}
	return p.plan
}

func newPlanner(s State, most int) *planner {
	p := &planner{State: &s, parts: slices.Clone(s.Partitions), most: most}
	racks := map[string]bool{}
	for _, n := range s.Nodes {
		p.nodes = append(p.nodes, &load{Node: n, topics: map[string]int{}})
		if n.Up && !n.Leaving {
			racks[n.Rack] = true
		}
	}
	p.racks = len(racks)
	slices.SortFunc(p.nodes, func(a, b *load) int { return cmp.Compare(a.ID, b.ID) })
	for i := range p.parts {
		part := &p.parts[i]
		for j, id := range part.Nodes {
			if n := p.node(id); n != nil {
				n.replicas++
				n.topics[part.Topic]++
				if j == 0 {
					n.leaders++
					n.rate += part.Rate
				}
			}
		}
	}
	return p
}

// away returns a node that can't be reached and is expected back, or nil.
func (p *planner) away() *load {
	if i := slices.IndexFunc(p.nodes, func(n *load) bool { return !n.Up && !n.Leaving }); i >= 0 {
		return p.nodes[i]
	}
	return nil
}

// stays reports whether a partition can't be reassigned now, because a reassignment is in progress or it
// has no quorum.
func (p *planner) stays(part *Partition) bool {
	up := 0
	for _, id := range part.Nodes {
		if n := p.node(id); n != nil && n.Up {
			up++
		}
	}
	return part.Changing || up <= len(part.Nodes)/2
}

// hangs reports whether a reassignment's target includes a node that is both down and leaving.
func (s *State) hangs(part *Partition) bool {
	return part.Changing && slices.ContainsFunc(part.Nodes, func(id int32) bool {
		return slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.ID == id && n.Leaving && !n.Up })
	})
}

// Waits says whether a partition's reassignment is blocked by a node. The previous replicas and the target need a
// majority each. A new replica needs a node that can be reached and has space. An unhealthy replica counts as
// unreachable.
//
// An earlier target may have removed a previous replica from the Raft group, which must then catch up like a new one.
// The metadata do not show the removal. Waits assumes such a removal in two cases: no node loses its replica, as
// after a cancellation, or a spare node can replace a node that is gone.
func (s *State) Waits(part *Partition) bool {
	if part.Stalled {
		return true
	}
	before, up, upAfter := 0, 0, 0
	for _, n := range s.Nodes {
		serves := n.Up && !slices.Contains(part.Unhealthy, n.ID)
		wanted, gains := slices.Contains(part.Nodes, n.ID), slices.Contains(part.Gaining, n.ID)
		if serves && wanted {
			upAfter++
		}
		switch {
		case (gains || wanted && len(part.Losing) == 0) && (!serves || n.Full() > evacuationMark):
			return true
		case !gains && (wanted || slices.Contains(part.Losing, n.ID)):
			if before++; serves {
				up++
			}
		}
	}
	spare := func(n Node) bool {
		return !slices.Contains(part.Nodes, n.ID) && (&load{Node: n}).takes(part.toCopy(n.ID), evacuationMark)
	}
	return up <= before/2 || upAfter <= len(part.Nodes)/2 || s.hangs(part) && slices.ContainsFunc(s.Nodes, spare)
}

func (p *planner) node(id int32) *load {
	i, ok := slices.BinarySearchFunc(p.nodes, id, func(n *load, id int32) int { return cmp.Compare(n.ID, id) })
	if !ok {
		return nil
	}
	return p.nodes[i]
}

// full reports whether the plan has reached its limit of reassignments.
func (p *planner) full() bool { return len(p.plan.Moves) >= p.most }

// takes reports whether a node can accept a replica of the given size without exceeding mark percent disk
// usage. It ignores Node.Avoided.
func (n *load) takes(bytes int64, mark int64) bool {
	memory := n.MostReplicas == 0 || n.replicas < n.MostReplicas
	return n.Up && !n.Leaving && memory && n.fits(bytes, mark)
}

// fits reports whether disk usage stays within mark percent after adding the incoming replicas and the given bytes.
func (n *load) fits(bytes int64, mark int64) bool {
	used := n.DiskSize - n.DiskFree + n.Incoming + bytes
	return n.DiskSize <= 0 || used*100 <= n.DiskSize*mark
}

// toCopy returns the bytes that a replica adds to a node's disk. A node that is losing its replica
// has them already.
func (p *Partition) toCopy(node int32) int64 {
	if slices.Contains(p.Losing, node) {
		return 0
	}
	return p.Bytes
}

// change adds a reassignment to the plan, and updates the nodes' loads. The caller has checked that no other
// reassignment of the partition conflicts with it.
func (p *planner) change(part *Partition, nodes []int32, goal Goal, format string, args ...any) {
	copies := false
	for _, id := range part.Nodes {
		if n := p.node(id); n != nil && !slices.Contains(nodes, id) {
			n.replicas--
			n.topics[part.Topic]--
			n.Outgoing += part.Bytes
		}
	}
	for _, id := range nodes {
		if n := p.node(id); !slices.Contains(part.Nodes, id) {
			n.replicas++
			n.topics[part.Topic]++
			n.DiskFree -= part.toCopy(id)
			copies = copies || !slices.Contains(part.Losing, id)
		}
	}
	if was, is := p.node(part.Nodes[0]), p.node(nodes[0]); was != is {
		if was != nil {
			was.leaders--
			was.rate -= part.Rate
		}
		if is != nil {
			is.leaders++
			is.rate += part.Rate
		}
	}
	part.Nodes, part.Changing = nodes, true
	p.plan.Moves = append(p.plan.Moves, Move{Topic: part.Topic, Index: part.Index, Nodes: nodes, Goal: goal, Why: fmt.Sprintf(format, args...), Copies: copies})
}

// crowding scores rack concentration. It is lower when the nodes are spread more evenly over more racks.
func (p *planner) crowding(nodes []int32) (sum int) {
	for _, a := range nodes {
		for _, b := range nodes {
			if x, y := p.node(a), p.node(b); x != nil && y != nil && x.Rack == y.Rack {
				sum++
			}
		}
	}
	return sum
}

// with returns a copy of nodes in which id replaces the element at index i.
func with(nodes []int32, i int, id int32) []int32 {
	out := slices.Clone(nodes)
	out[i] = id
	return out
}

// place returns the best node to move the partition's i-th replica to, or nil if no disk would stay within mark
// percent usage. It skips avoided nodes, which are those that some clients can't use.
func (p *planner) place(part *Partition, i int, mark int64) *load {
	return p.placeAmong(part, i, mark, false)
}

// placeAmong is place among either the avoided nodes or the others.
func (p *planner) placeAmong(part *Partition, i int, mark int64, avoided bool) *load {
	var best *load
	var bestKey [5]int
	for _, n := range p.nodes {
		if n.Avoided != avoided || slices.Contains(part.Nodes, n.ID) || !n.takes(part.toCopy(n.ID), mark) {
			continue
		}
		copies := 1
		if slices.Contains(part.Losing, n.ID) {
			copies = 0
		}
		key := [5]int{copies, p.crowding(with(part.Nodes, i, n.ID)), n.topics[part.Topic], n.replicas, int(n.ID)}
		if best == nil || slices.Compare(key[:], bestKey[:]) < 0 {
			best, bestKey = n, key
		}
	}
	return best
}

// empty drains the leaving nodes. A blocked reassignment may never finish, and can't always be cancelled.
// So it gets a new target, first without the leaving nodes, and then without those whose disks are full.
func (p *planner) empty() {
	if !slices.ContainsFunc(p.nodes, func(n *load) bool { return n.Leaving }) {
		return
	}
	for k := range p.parts {
		part := &p.parts[k]
		i := p.firstToLeave(part)
		if i < 0 {
			p.avoidFullDisk(part)
			continue
		}
		if p.stays(part) && !p.hangs(part) && !(part.Changing && p.Waits(part)) {
			continue
		}
		leaving := part.Nodes[i]
		switch to, j := p.evacuationTarget(part, i), p.toDrop(part, i); {
		case p.full():
			return
		case to != nil:
			p.change(part, p.leadByRest(part, with(part.Nodes, i, to.ID), i), Empty, "node %d is to hold nothing", leaving)
		case j >= 0:
			p.change(part, slices.Delete(slices.Clone(part.Nodes), j, j+1), Empty,
				"node %d is to hold nothing, and there is no other node for this replica", part.Nodes[j])
		default:
			p.plan.Stuck = append(p.plan.Stuck,
				fmt.Sprintf("%s has %d replicas, and there is no other node for the one on node %d", part, len(part.Nodes), leaving))
		}
	}
}

// toDrop returns the index of a replica that a partition may give up without a new one, or -1. It prefers index i.
func (p *planner) toDrop(part *Partition, i int) int {
	mayDrop := func(id int32) bool { n := p.node(id); return n != nil && n.Leaving && p.mayDrop(part, n) }
	switch {
	case !part.Shrinks || len(part.Nodes) < 2:
		return -1
	case mayDrop(part.Nodes[i]):
		return i
	}
	return slices.IndexFunc(part.Nodes, mayDrop)
}

// mayDrop reports whether a partition may lose its replica on the leaving node n without a replacement.
//
// A new replica that has never caught up may be dropped, unless it was meant to replace another replica. Any other
// replica may be needed for a majority, even if its node is down now. Such a replica is dropped only if the cluster
// has too few nodes, which means that every undrained node already holds the partition. Those nodes must also be up,
// unless n is drained and down. This exception lets an operator drain dead nodes in any order.
func (p *planner) mayDrop(part *Partition, n *load) bool {
	replaces := len(part.Losing) > 0
	if !replaces && slices.Contains(part.Gaining, n.ID) {
		return true
	}
	dead := !replaces && n.drained() && !n.Up
	return !slices.ContainsFunc(p.nodes, func(other *load) bool {
		return !other.drained() && (!slices.Contains(part.Nodes, other.ID) || !other.Up && !dead)
	})
}

// drained reports whether an operator has drained the node.
func (n *Node) drained() bool { return n.Leaving && !n.Absent }

// evacuationTarget is like place, for a replica that must move: it falls back to a fuller disk. As a last
// resort an unreachable replica goes to an avoided node, because the partition is under-replicated. A sole
// replica does not, because that node would have to lead.
func (p *planner) evacuationTarget(part *Partition, i int) *load {
	if to := p.place(part, i, targetMark); to != nil {
		return to
	}
	if to := p.place(part, i, evacuationMark); to != nil || p.node(part.Nodes[i]).Up || len(part.Nodes) == 1 {
		return to
	}
	return p.placeAmong(part, i, evacuationMark, true)
}

// avoidFullDisk retargets a stalled reassignment that keeps a replica on a leaving node, by replacing a target node
// whose disk is too full. It checks the nodes of new replicas first. An original replica may have to catch up too
// (see Waits), but it is not replaced while the node of a new replica is unreachable, which is the likelier cause of
// the stall.
func (p *planner) avoidFullDisk(part *Partition) {
	leaving := func(id int32) bool { n := p.node(id); return n != nil && n.Leaving }
	if !part.Stalled || p.full() || !slices.ContainsFunc(slices.Concat(part.Losing, part.Abandoned), leaving) {
		return
	}
	suspects := part.Gaining
	if !slices.ContainsFunc(part.Gaining, func(id int32) bool { n := p.node(id); return n == nil || !n.Up }) {
		suspects = slices.Concat(part.Gaining, part.Nodes)
	}
	for _, id := range suspects {
		n, i := p.node(id), slices.Index(part.Nodes, id)
		if n == nil || i < 0 || !n.lacksSpace(part) {
			continue
		}
		if to := p.evacuationTarget(part, i); to != nil {
			p.change(part, with(part.Nodes, i, to.ID), Empty, "it is to leave a node, and node %d has no space for it", id)
		}
		return
	}
}

// lacksSpace says whether a disk is too full for a node's replica of a partition. For a new replica
// the missing bytes count too: a node refuses a copy that does not fit before its disk is full.
func (n *load) lacksSpace(part *Partition) bool {
	return n.Full() > evacuationMark || slices.Contains(part.Gaining, n.ID) && !n.fits(0, evacuationMark)
}

// firstToLeave returns the index of a replica on a leaving node, or -1. A node that can't be reached comes
// first, because the partition lacks that replica already.
func (p *planner) firstToLeave(part *Partition) int {
	first := -1
	for i, id := range part.Nodes {
		switch n := p.node(id); {
		case n == nil || !n.Leaving:
		case !n.Up:
			return i
		case first < 0:
			first = i
		}
	}
	return first
}

// leadByRest reorders nodes so that an existing replica, rather than the new one at index i, is the
// preferred leader. It keeps the order if leadership would become unbalanced, and have to move back later.
func (p *planner) leadByRest(part *Partition, nodes []int32, i int) []int32 {
	if i != 0 || len(nodes) < 2 {
		return nodes
	}
	best := 1
	for j := 2; j < len(nodes); j++ {
		if p.node(nodes[j]).leads() < p.node(nodes[best]).leads() {
			best = j
		}
	}
	if n := p.node(nodes[best]); n == nil || n.Leaving || n.Avoided || n.leaders > p.node(nodes[0]).leads()+p.slack(func(n *load) int { return n.leaders }) {
		return nodes
	}
	nodes[0], nodes[best] = nodes[best], nodes[0]
	return nodes
}

// leads returns the node's preferred leader count, or a huge number if the node should get no leadership.
func (n *load) leads() int {
	if n == nil || n.Leaving || n.Avoided {
		return 1 << 30
	}
	return n.leaders
}

// spreadRacks moves replicas that share a rack to racks where the partition has fewer.
func (p *planner) spreadRacks() {
	for k := range p.parts {
		part := &p.parts[k]
		if p.full() {
			return
		}
		now := p.crowding(part.Nodes)
		if part.Pinned || p.stays(part) || now <= len(part.Nodes) || p.racks < 2 {
			continue
		}
		for i := len(part.Nodes) - 1; i >= 0; i-- { // the preferred leader last
			from, to := p.node(part.Nodes[i]), p.place(part, i, targetMark)
			if from != nil && to != nil && p.crowding(with(part.Nodes, i, to.ID)) < now {
				p.change(part, with(part.Nodes, i, to.ID), Racks, "rack %q has several of its replicas, and rack %q fewer", from.Rack, to.Rack)
				break
			}
		}
	}
}

// relieveDisks moves the largest partitions off disks that are nearly full.
func (p *planner) relieveDisks() {
	for _, from := range p.nodes {
		if !from.Up || from.Leaving || from.Full() < FullMark {
			continue
		}
		was := from.Full()
		var held []*Partition
		for k := range p.parts {
			if part := &p.parts[k]; !p.stays(part) && part.Bytes > 0 && slices.Contains(part.Nodes, from.ID) {
				held = append(held, part)
			}
		}
		slices.SortStableFunc(held, func(a, b *Partition) int { return cmp.Compare(b.Bytes, a.Bytes) })
		for _, part := range held {
			if p.full() || from.relieved() {
				break
			}
			i := slices.Index(part.Nodes, from.ID)
			if to := p.place(part, i, targetMark); to != nil && p.crowding(with(part.Nodes, i, to.ID)) <= p.crowding(part.Nodes) {
				p.change(part, with(part.Nodes, i, to.ID), Disks, "the disk of node %d is %d%% full, that of node %d %d%%", from.ID, was, to.ID, to.Full())
			}
		}
	}
}

// relieved says whether a disk has enough space once the replicas that leave it are gone.
func (n *load) relieved() bool {
	return (n.DiskSize-n.DiskFree-n.Outgoing)*100 < n.DiskSize*relievedMark
}

// slack is the tolerated imbalance between nodes: 5% of the average, and at least 1.
func (p *planner) slack(of func(*load) int) int {
	sum, n := 0, 0
	for _, x := range p.nodes {
		if x.Up && !x.Leaving {
			sum, n = sum+of(x), n+1
		}
	}
	return max(1, sum/max(1, n)/20)
}

// even moves replicas from nodes with many to nodes with few.
func (p *planner) even() {
	slack := p.slack(func(n *load) int { return n.replicas })
	for !p.full() && p.evenOnce(slack) {
	}
}

// maxPairs limits the node pairs that a plan tries, because each try scans all partitions. Rack constraints may
// rule out most pairs.
const maxPairs = 32

func (p *planner) evenOnce(slack int) bool {
	pairs := 0
	byLoad := slices.Clone(p.nodes)
	slices.SortStableFunc(byLoad, func(a, b *load) int { return cmp.Compare(b.replicas, a.replicas) })
	for _, from := range byLoad {
		if !from.Up || from.Leaving {
			continue
		}
		for _, to := range slices.Backward(byLoad) {
			if from.replicas-to.replicas <= slack {
				break
			}
			if !to.receives() {
				continue
			}
			if pairs++; pairs > maxPairs {
				return false
			}
			if part := p.toEven(from, to); part != nil {
				a, b := from.replicas, to.replicas
				p.change(part, with(part.Nodes, slices.Index(part.Nodes, from.ID), to.ID), Even, "node %d holds %d replicas, node %d %d", from.ID, a, to.ID, b)
				return true
			}
		}
	}
	return false
}

// toEven returns the partition to move from one node to another: it prefers the topic in which the source node has
// the largest surplus of replicas, then followers, and then small replicas.
func (p *planner) toEven(from, to *load) (best *Partition) {
	var bestKey [3]int
	for k := range p.parts {
		part := &p.parts[k]
		i := slices.Index(part.Nodes, from.ID)
		if i < 0 || part.Pinned || p.stays(part) || slices.Contains(part.Nodes, to.ID) || !to.takes(part.Bytes, targetMark) ||
			p.crowding(with(part.Nodes, i, to.ID)) > p.crowding(part.Nodes) {
			continue
		}
		leads := 0
		if i == 0 {
			leads = 1 // its leadership would have to move at once
		}
		key := [3]int{to.topics[part.Topic] - from.topics[part.Topic], leads, int(part.Bytes >> 20)}
		if best == nil || slices.Compare(key[:], bestKey[:]) < 0 {
			best, bestKey = part, key
		}
	}
	return best
}
