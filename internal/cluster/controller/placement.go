package controller

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// placer is a round's view of the nodes. It places new replicas, and counts those that the round has decided.
type placer struct {
	*placement.Placer
	nodes []*nodeInfo // in order of node id
	live  int         // the number of reachable nodes
}

// nodeInfo has the facts about a node that requests are checked against.
type nodeInfo struct {
	memory
	id       int32
	live     bool // the node is reachable
	draining bool
}

// placer returns the round's placer, and creates it if there is none.
func (r *round) placer() *placer {
	if r.cachedPlacer != nil {
		return r.cachedPlacer
	}

	registered := r.nodesByID()
	ids := slices.Sorted(maps.Keys(registered))
	live := ids
	if r.cfg.Live != nil {
		live = r.cfg.Live()
	}
	avoided := metadata.Avoided(metadata.ListenerGaps(registered))
	use := r.controller.lastUsage()

	p := &placer{}
	var nodes []placement.Node
	for _, id := range ids {
		degraded := r.cfg.Degraded != nil && r.cfg.Degraded(id)
		n := r.controller.capacityOf(registered[id], use)
		n.Up = slices.Contains(live, id)
		n.Leaving = Drains(r.builder.BrokerConfigs(id))
		n.Avoided = degraded || slices.Contains(avoided, id)

		nodes = append(nodes, n)
		p.nodes = append(p.nodes, &nodeInfo{
			memory:   memory{replicaCapacity: n.ReplicaCapacity, mostReplicas: n.MostReplicas},
			id:       id,
			live:     n.Up,
			draining: n.Leaving,
		})
	}
	p.live = p.liveOf(ids)

	p.Placer = placement.NewPlacer(nodes)
	for _, id := range ids {
		load := r.builder.Load(id)
		p.Count(id, load.Replicas, load.Leaders)
	}
	r.cachedPlacer = p
	return p
}

// node returns a registered node, or nil.
func (p *placer) node(id int32) *nodeInfo {
	i, ok := slices.BinarySearchFunc(p.nodes, id, func(n *nodeInfo, id int32) int { return cmp.Compare(n.id, id) })
	if !ok {
		return nil
	}
	return p.nodes[i]
}

// isLive reports whether a node is registered and reachable.
func (p *placer) isLive(id int32) bool {
	n := p.node(id)
	return n != nil && n.live
}

// liveOf returns how many of the nodes can be reached.
func (p *placer) liveOf(nodes []int32) (n int) {
	for _, id := range nodes {
		if p.isLive(id) {
			n++
		}
	}
	return n
}

// nearlyFullPercent is the percentage of a node's replica capacity above which a warning is logged.
const nearlyFullPercent = 80

// checkCapacity rejects new partitions of a topic, which the placer has counted already, if a node lacks the
// memory for their replicas. The topics that consumer groups and transactions need are always created.
func (r *round) checkCapacity(d *decision, topic string, placements []*controllerpb.Placement) *Error {
	if metadata.IsInternal(topic) {
		return nil
	}

	addedTo := map[int32]int{}
	for _, p := range placements {
		for _, node := range p.Nodes {
			addedTo[node]++
		}
	}

	placer := r.placer()
	for _, node := range placer.nodes {
		added := addedTo[node.id]
		capacity := node.replicaCapacity
		if added == 0 || capacity == 0 {
			continue
		}

		after, _ := placer.Load(node.id)
		before := after - added
		if after > capacity {
			// Stop counting the rejected replicas. Those of earlier topics in the request still count.
			placer.count(placements, -1)
			d.misplaced += len(placements) * len(placements[0].Nodes)
			return reject(ErrPolicy,
				"topic %q: node %d has %d replicas of partitions and memory for %d, and would get %d more: add nodes, give "+
					"them more memory (--memory-limit), or delete topics", topic, node.id, before, capacity, added)
		}

		// This is capacity * nearlyFullPercent / 100, in a form that can't overflow.
		threshold := capacity/100*nearlyFullPercent + capacity%100*nearlyFullPercent/100
		if before <= threshold && after > threshold {
			r.controller.log.Warn(
				"a node will soon have no memory for more partitions: add nodes, or give them more memory (--memory-limit)",
				"node", node.id, "replicas", after, "most", capacity)
		}
	}
	return nil
}

// maxMisplaced bounds decision.misplaced, and so the time that a request can waste.
const maxMisplaced = 100_000

// place is placer.spread, after the checks that cost less than placing the replicas.
func (r *round) place(d *decision, topic string, first, n, factor int) ([]*controllerpb.Placement, *Error) {
	const advice = "add nodes, give them more memory (--memory-limit), or delete topics"
	placer := r.placer()
	checked := !metadata.IsInternal(topic) && factor <= len(placer.nodes)

	switch have, room := placer.room(); {
	case checked && n*factor > room:
		return nil, reject(ErrPolicy, "topic %q: the nodes have %d replicas of partitions and memory for %d more, "+
			"and would get %d: %s", topic, have, room, n*factor, advice)
	case checked && d.misplaced > maxMisplaced:
		return nil, reject(ErrPolicy, "topic %q: too many earlier topics of the request did not fit: %s", topic, advice)
	}
	return placer.spread(d.id, topic, first, n, factor)
}

// room returns how many replicas all nodes have, and for how many more they have memory.
func (p *placer) room() (have, room int) {
	for _, node := range p.nodes {
		replicas, _ := p.Load(node.id)
		have += replicas

		capacity := min(cmp.Or(node.replicaCapacity, math.MaxInt32), math.MaxInt32)
		room += max(capacity-replicas, 0)
	}
	return have, room
}

// count adds n to the replica count of a node for each replica in ps. n is 1, or -1 to undo this.
func (p *placer) count(ps []*controllerpb.Placement, n int) {
	for _, part := range ps {
		p.Count(part.Nodes[0], 0, n) // The first node is the preferred leader.
		for _, node := range part.Nodes {
			p.Count(node, n, 0)
		}
	}
}

// spread places n partitions of a topic, numbered from first on, with factor replicas each. Unreachable nodes get
// replicas only if there are too few reachable nodes. The preferred leader and a majority of each partition's
// replicas are always on reachable nodes.
func (p *placer) spread(request uuid.UUID, topic string, first, n, factor int) ([]*controllerpb.Placement, *Error) {
	switch {
	case factor < 1:
		return nil, reject(ErrInvalidReplicationFactor,
			"topic %q: replication factor %d; at least 1 is needed, or -1 for the default", topic, factor)
	case factor > len(p.nodes):
		return nil, reject(ErrInvalidReplicationFactor,
			"topic %q: replication factor %d is larger than the number of brokers, %d", topic, factor, len(p.nodes))
	case p.live < majority(factor):
		return nil, reject(ErrInvalidReplicationFactor,
			"topic %q: replication factor %d needs %d live brokers, there are %d of %d",
			topic, factor, majority(factor), p.live, len(p.nodes))
	}

	// Ties between nodes are broken by a rotation whose start is drawn from the request and the topic.
	h := fnv.New32a()
	h.Write(request[:])
	h.Write([]byte(topic))
	start := int(h.Sum32() % uint32(len(p.nodes)))

	out := make([]*controllerpb.Placement, n)
	for i, nodes := range p.Place(n, factor, start+first) {
		out[i] = &controllerpb.Placement{Nodes: nodes}
	}
	return out, nil
}
