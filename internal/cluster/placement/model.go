package placement

import (
	"cmp"
	"slices"
)

// resource is something that replicas use up on a node.
type resource int

const (
	replicaCount resource = iota
	storedBytes
	resources // the number of resources
)

// amounts has a quantity of each resource.
type amounts [resources]float64

// cluster is the model of all nodes.
type cluster struct {
	nodes []*node // sorted by id
	byID  map[int32]*node
	racks [][]*node // the nodes that receive replicas, by node.rack; a node without a rack forms its own
}

// node is a Node with the load that it has after the moves planned so far.
type node struct {
	Node
	index int // in cluster.nodes; all unregistered nodes have the index after the last
	rack  int // in cluster.racks, or -1 for an unregistered node
	// weight is the size of the node's disk, relative to the average. It is 1 if the size is unknown.
	weight float64

	load  amounts
	share amounts // the load that the node should have
	scale amounts // the share, but at least minScale

	exchanges bool // a replica moves to or from it for an even load, in this plan or in a later one

	leaders int
	rate    int64 // the bytes per second that are written to the partitions that it leads
}

func newCluster(nodes []Node) *cluster {
	c := &cluster{byID: make(map[int32]*node, len(nodes))}
	var knownDisks, knownBytes float64
	for _, n := range nodes {
		c.nodes = append(c.nodes, &node{Node: n, weight: 1})
		if n.DiskSize > 0 {
			knownDisks++
			knownBytes += float64(n.DiskSize)
		}
	}
	slices.SortFunc(c.nodes, func(a, b *node) int { return cmp.Compare(a.ID, b.ID) })

	racks := map[string]int{}
	for i, n := range c.nodes {
		if _, known := racks[n.Rack]; !known || n.Rack == "" {
			racks[n.Rack] = len(c.racks)
			c.racks = append(c.racks, nil)
		}

		c.byID[n.ID] = n
		n.index = i
		n.rack = racks[n.Rack]
		if n.DiskSize > 0 {
			n.weight = float64(n.DiskSize) * knownDisks / knownBytes
		}
		if n.receives() {
			c.racks[n.rack] = append(c.racks[n.rack], n)
		}
	}
	return c
}

// node returns the node with an id. An unregistered id gets a node that is down, and is not in c.nodes.
func (c *cluster) node(id int32) *node {
	n := c.byID[id]
	if n == nil {
		n = &node{Node: Node{ID: id}, index: len(c.nodes), rack: -1, scale: minScale}
		c.byID[id] = n
	}
	return n
}

func (c *cluster) resolve(ids []int32) []*node {
	nodes := make([]*node, len(ids))
	for i, id := range ids {
		nodes[i] = c.node(id)
	}
	return nodes
}

func idsOf(nodes []*node) []int32 {
	ids := make([]int32, len(nodes))
	for i, n := range nodes {
		ids[i] = n.ID
	}
	return ids
}

// receivers returns the number of nodes that replicas and leaderships may move to.
func (c *cluster) receivers() (count int) {
	for _, rack := range c.racks {
		count += len(rack)
	}
	return count
}

func (n *node) replicas() int { return int(n.load[replicaCount]) }

// below reports whether the node has fewer replicas than a limit, for which 0 means none.
func (n *node) below(limit int) bool { return limit == 0 || n.replicas() < limit }

// hasMemory reports whether the node can run one more replica in normal operation.
func (n *node) hasMemory() bool { return n.below(n.ReplicaCapacity) && n.below(n.MostReplicas) }

// accepts reports whether the node may get a replica of the given size that could also stay where it is.
func (n *node) accepts(bytes int64) bool {
	return n.receives() && n.hasMemory() && n.fits(bytes, TargetMark)
}

// excess returns how much more than its share the node has. It is negative if the node has less.
func (n *node) excess(r resource) float64 { return n.load[r] - n.share[r] }

// deviation is excess as a fraction of the share.
func (n *node) deviation(r resource) float64 { return n.excess(r) / n.scale[r] }

// partition is a Partition with the replicas that it has after the moves planned so far.
type partition struct {
	*Partition
	topic   *topic
	on      []*node // replaces Partition.Nodes
	planned bool    // the plan has a move for it
}

// size returns the bytes that a replica counts for in a node's load.
func (p *partition) size() float64 { return float64(p.Bytes) }

func (p *partition) has(n *node) bool { return slices.Contains(p.on, n) }

// busy reports whether a reassignment is in progress or planned.
func (p *partition) busy() bool { return p.Changing || p.planned }

// fixed reports whether the replicas must not be moved or reordered for the sake of balance.
func (p *partition) fixed() bool { return p.Pinned || p.Assigned }

func (p *partition) hasQuorum() bool {
	up := 0
	for _, n := range p.on {
		if n.Up {
			up++
		}
	}
	return up > len(p.on)/2
}

// canMove reports whether a reassignment can start now.
func (p *partition) canMove() bool { return !p.busy() && p.hasQuorum() }

// replacing returns the partition's nodes, with to in the position of from.
func (p *partition) replacing(from, to *node) []*node {
	nodes := slices.Clone(p.on)
	nodes[slices.Index(nodes, from)] = to
	return nodes
}

// inRack counts the nodes that are in a rack.
func inRack(nodes []*node, rack int) (count int) {
	for _, n := range nodes {
		if n.rack == rack {
			count++
		}
	}
	return count
}

// crowding returns how many more pairs of replicas share a rack after one replica has moved. It is negative if the
// move improves rack safety.
func (p *partition) crowding(from, to *node) int {
	if from.rack == to.rack {
		return 0
	}
	return inRack(p.on, to.rack) - (inRack(p.on, from.rack) - 1)
}

// rackRank returns the position of a node's rack in LeaderRacks. All other racks share the position after the last.
func (p *partition) rackRank(n *node) int {
	if i := slices.Index(p.LeaderRacks, n.Rack); i >= 0 {
		return i
	}
	return len(p.LeaderRacks)
}

// leader returns the node that should lead, by the same rule as metadata.Image.PreferredLeader.
func (p *partition) leader() *node {
	leader := p.on[0]
	best := len(p.LeaderRacks)
	for _, n := range p.on {
		if best > 0 && n.receives() && p.rackRank(n) < best {
			leader = n
			best = p.rackRank(n)
		}
	}
	return leader
}

// losesLeaderRack reports whether a move takes the last replica out of the best rack of LeaderRacks that has one.
func (p *partition) losesLeaderRack(from, to *node) bool {
	if len(p.LeaderRacks) == 0 {
		return false
	}

	rank := p.rackRank(from)
	asGood := func(n *node) bool { return n != from && p.rackRank(n) <= rank }
	return !asGood(to) && !slices.ContainsFunc(p.on, asGood)
}

// count adds the partition to the loads of its nodes if sign is 1, and removes it if sign is -1.
func (p *partition) count(sign int) {
	if len(p.on) == 0 {
		return
	}

	leader := p.leader()
	leader.leaders += sign
	leader.rate += int64(sign) * p.Rate
	for _, n := range p.on {
		n.load[replicaCount] += float64(sign)
		n.load[storedBytes] += float64(sign) * p.size()
	}

	p.topic.replicas += sign * len(p.on)
	if tallies := p.topic.tallies; tallies != nil {
		tallies[leader.index].leaders += int32(sign)
		for _, n := range p.on {
			tallies[n.index].replicas += int32(sign)
		}
	}
}

// assign gives the partition other nodes, and updates their loads and disks.
func (p *partition) assign(nodes []*node) {
	for _, n := range p.on {
		if !slices.Contains(nodes, n) {
			n.Outgoing += p.Bytes
		}
	}
	for _, n := range nodes {
		if !p.has(n) {
			n.Incoming += p.toCopy(n.ID)
		}
	}

	p.count(-1)
	p.on = nodes
	p.count(1)
}

// topic groups the partitions of one topic.
type topic struct {
	parts    []*partition
	replicas int
	// tallies is indexed by node.index. It is nil for a small topic, because a large cluster may have very many.
	tallies []tally
}

// smallTopic is the number of partitions up to which a topic has no tallies.
const smallTopic = 4

// tally is what one node has of one topic.
type tally struct{ replicas, leaders int32 }

func (t *topic) on(n *node) (sum tally) {
	if t.tallies != nil {
		return t.tallies[n.index]
	}

	for _, part := range t.parts {
		if !part.has(n) {
			continue
		}
		sum.replicas++
		if part.leader() == n {
			sum.leaders++
		}
	}
	return sum
}

// rank orders candidates by several criteria. The first difference decides, and lower is better.
type rank [10]float64

// before reports whether r is the better rank. Unlike slices.Compare, it is inlined into the planner's inner loops.
func (r *rank) before(other *rank) bool {
	for i := range r {
		if r[i] != other[i] {
			return r[i] < other[i]
		}
	}
	return false
}

// penalty turns an undesirable condition into an element of a rank.
func penalty(undesirable bool) float64 {
	if undesirable {
		return 1
	}
	return 0
}

// choice keeps the first of the best candidates that it is offered. Its value is zero before the first offer.
type choice[T any] struct {
	value T
	rank  rank
	found bool
}

func (c *choice[T]) offer(value T, r rank) {
	if !c.found || r.before(&c.rank) {
		*c = choice[T]{value, r, true}
	}
}
