package placement

import (
	"math"
	"math/rand/v2"
	"slices"
)

// Placer chooses the nodes for new replicas. It needs only the nodes' totals, so its cost does not depend on the
// number of existing partitions. It is deterministic, and not safe for concurrent use.
type Placer struct {
	cluster *cluster
	// shares caches each node's share of one partition, by replication factor and node.index.
	shares map[int][]float64
}

// NewPlacer returns a Placer for empty nodes. Count adds their load.
func NewPlacer(nodes []Node) *Placer {
	c := newCluster(nodes)

	// Disks of the same model differ a little in size. Their nodes must tie, or small topics would always get the same
	// sets of them.
	for _, n := range c.nodes {
		like := slices.IndexFunc(c.nodes, func(other *node) bool { return math.Abs(other.weight-n.weight) <= n.weight/100 })
		n.weight = c.nodes[like].weight
	}
	return &Placer{cluster: c, shares: map[int][]float64{}}
}

// Count adds replicas and preferred leaderships to a node's load. The numbers may be negative.
func (p *Placer) Count(id int32, replicas, leaders int) {
	n := p.cluster.node(id)
	n.load[replicaCount] += float64(replicas)
	n.leaders += leaders
}

// Load returns how many replicas and preferred leaderships a node has.
func (p *Placer) Load(id int32) (replicas, leaders int) {
	n := p.cluster.node(id)
	return n.replicas(), n.leaders
}

// Place returns the nodes for count new partitions of one topic, each with its preferred leader first, and adds them
// to the load. factor must be between 1 and the number of nodes. Ties are broken by a rotation that starts at rotate.
//
// Each node gets its share of the new partitions, however many others it has. So an added node does not get all of a
// new topic's traffic. A node shares its partitions with as many others as possible, so that its leaderships can
// spread over them when it fails.
func (p *Placer) Place(count, factor, rotate int) [][]int32 {
	if p.shares[factor] == nil {
		d := make(demand, factor+1)
		d[min(factor, p.cluster.receivers())] = 1
		p.shares[factor] = p.cluster.divide(d, nil)
	}

	// The number of partitions in the cluster is a seed that differs between topics.
	var seed uint64
	for _, n := range p.cluster.nodes {
		seed += uint64(n.leaders)
	}

	// Each topic rotates through the nodes in its own order, or a node would have the same followers in all of them.
	size := len(p.cluster.nodes)
	order := rand.New(rand.NewPCG(seed, uint64(rotate))).Perm(size)
	turn := func(n *node, i int) float64 {
		return float64((order[n.index] + size - (order[rotate%size]+i)%size) % size)
	}

	plan := newLeaderPlanner(p.cluster, make([]Partition, count))
	follows := make(following, len(p.cluster.nodes))
	for i, part := range plan.parts {
		progress := func(n *node) float64 {
			return quotaProgress(int(part.topic.on(n).replicas), float64(count)*p.shares[factor][n.index])
		}
		nodes := make([]*node, 0, factor)
		tie := func(n *node) float64 {
			if len(nodes) == 0 {
				return turn(n, i)
			}
			return follows.count(nodes[0], n)*float64(size) + turn(n, i) // The first node usually leads.
		}

		// The total load decides who gets a topic's first replicas, and those beyond the quotas. If it decided in between
		// too, the emptier nodes would always be chosen together.
		variety := func(n *node) float64 {
			if done := progress(n); done > 0 && done < 1 {
				return tie(n)
			}
			return 0
		}
		nodes = append(nodes, p.cluster.nextReplica(nil, progress, tie))
		for range factor - 1 {
			nodes = append(nodes, p.cluster.bestReplica(nodes, progress, tie, variety))
		}

		var leader choice[*node]
		for _, n := range nodes {
			leader.offer(n, rank{
				n.unfitness(),
				float64(part.topic.on(n).leaders),
				float64(n.leaders),
				follows.count(n, nodes...),
				turn(n, i),
			})
		}
		part.assign(ledBy(nodes, leader.value))
		follows.add(part.on)
	}
	plan.repeat(plan.balanceLeaders)

	placed := make([][]int32, count)
	for i, part := range plan.parts {
		placed[i] = idsOf(part.on)
	}
	p.putSuccessorsSecond(placed, seed)
	return placed
}

// putSuccessorsSecond varies the order of the followers. Replicas get their ids in that order, and the follower with the
// lowest id campaigns first when the leader fails.
func (p *Placer) putSuccessorsSecond(placed [][]int32, seed uint64) {
	rack := func(id int32) string { return p.cluster.node(id).Rack }
	for i, id := range successors(placed, rack, seed) {
		if id < 0 || p.cluster.node(id).unfitness() > 0 {
			continue
		}
		at := slices.Index(placed[i], id)
		placed[i] = slices.Insert(slices.Delete(placed[i], at, at+1), 1, id)
	}
}

// following counts the partitions in which one node follows another. It is indexed by the node.index of the leader, and
// then by that of the follower.
type following [][]int

// add counts a partition with these nodes, the leader first.
func (f following) add(nodes []*node) {
	leader := nodes[0].index
	if f[leader] == nil {
		f[leader] = make([]int, len(f))
	}
	for _, n := range nodes[1:] {
		f[leader][n.index]++
	}
}

// count returns how often the followers follow the leader, in total.
func (f following) count(leader *node, followers ...*node) (sum float64) {
	if f[leader.index] == nil {
		return 0
	}
	for _, n := range followers {
		sum += float64(f[leader.index][n.index])
	}
	return sum
}

// quotaProgress ranks a node that has some replicas of a new topic. The result is below 1 until the node has the
// whole-numbered part of its share. Nodes that have it tie, so that their total load decides who gets the remainder.
func quotaProgress(has int, share float64) float64 {
	quota := int(share + 0.1) // Disks of the same model differ a little in size.
	if has < quota {
		return float64(has) / float64(quota)
	}
	return float64(1 + has - quota)
}

// Extend returns a partition's nodes with further ones, up to factor in all, and adds these to the load. It uses no
// node that is down or leaving.
func (p *Placer) Extend(ids []int32, factor, rotate int) []int32 {
	nodes := p.cluster.resolve(ids)
	tie := func(n *node) float64 { return p.cluster.turn(n, rotate) }
	for len(nodes) < factor {
		n := p.cluster.nextReplica(nodes, func(*node) float64 { return 0 }, tie)
		if n == nil || !n.Up || n.Leaving {
			break
		}

		n.load[replicaCount]++
		nodes = append(nodes, n)
	}
	return idsOf(nodes)
}

// nextReplica returns the best node for one more replica of a partition, or nil if all are taken. topicLoad ranks the
// nodes by how much they have of the partition's topic, and tie ranks those that are otherwise equal.
func (c *cluster) nextReplica(taken []*node, topicLoad, tie func(*node) float64) *node {
	best := c.bestReplica(taken, topicLoad, tie, func(*node) float64 { return 0 })
	if best == nil || len(taken) > 0 {
		return best
	}

	// One of a partition's nodes must be short of leaderships, or the leaders of small topics drift apart. That is
	// worth one replica more than the emptiest node has, which the followers of later partitions even out.
	return c.bestReplica(taken, topicLoad, tie, func(n *node) float64 {
		if n.fillWith(-1) > best.fillWith(0) {
			return math.MaxFloat64
		}
		return float64(n.leaders)
	})
}

// fillWith ranks a node by its replicas in relation to its capacity, as if it had that many more.
func (n *node) fillWith(more float64) float64 { return (n.load[replicaCount] + more + 0.5) / n.weight }

// bestReplica is nextReplica with a further criterion, which takes precedence over the nodes' total replica counts.
func (c *cluster) bestReplica(taken []*node, topicLoad, tie, criterion func(*node) float64) *node {
	var best choice[*node]
	for _, n := range c.nodes {
		if slices.Contains(taken, n) {
			continue
		}

		best.offer(n, rank{
			n.unfitness(),
			float64(inRack(taken, n.rack)),
			penalty(!n.hasMemory()),
			penalty(!n.fits(0, evacuationMark)),
			penalty(!n.fits(0, FullMark)),
			topicLoad(n),
			criterion(n),
			n.fillWith(0),
			tie(n),
		})
	}
	return best.value
}

// unfitness ranks the nodes that get a new replica only as a last resort. It is 0 for all others.
func (n *node) unfitness() float64 {
	switch {
	case !n.Up:
		return 4
	case n.outOfSpace():
		return 3
	case n.Leaving:
		return 2
	case n.Avoided:
		return 1
	}
	return 0
}

// turn returns a node's position in the rotation that starts at the node with index start.
func (c *cluster) turn(n *node, start int) float64 {
	return float64((n.index + len(c.nodes) - start%len(c.nodes)) % len(c.nodes))
}
