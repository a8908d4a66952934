package controller

import (
	"hash/fnv"
	"slices"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// placer spreads replicas and preferred leaders over nodes. It is deterministic: the same state,
// reachable nodes and request give the same placement.
//
// The replicas of a partition go to as many racks as possible. Among the nodes, the one with the
// fewest replicas of the topic comes first, so that each topic uses all nodes evenly, however full
// they are. Next comes the one with the fewest replicas in all. Ties are broken by a rotation that
// starts at a node drawn from the request and the topic.
type placer struct {
	nodes []*spot // by node id
	live  int
}

// spot is a candidate node for replica placement.
type spot struct {
	id   int32
	rack string
	live bool // the node is reachable
	// drains says that the node is being drained, and gets a replica only if there is no other.
	drains bool
	// avoided says that the node is degraded, or lacks a listener that clients need (metadata.Avoided). Such a node
	// also gets a replica only as a last resort.
	avoided bool
	// These fields count the node's replicas and preferred leaderships, in total and for the topic that is being
	// placed.
	replicas, leaders           int
	topicReplicas, topicLeaders int
}

func (r *round) placer() *placer {
	if r.places != nil {
		return r.places
	}
	p, nodes := &placer{}, map[int32]*metadata.Node{}
	r.b.EachNode(func(n *metadata.Node) {
		nodes[n.ID] = n
		load := r.b.Load(n.ID)
		p.nodes = append(p.nodes, &spot{id: n.ID, rack: n.Rack, live: r.c.cfg.Live == nil, drains: Drains(r.b.BrokerConfigs(n.ID)),
			replicas: load.Replicas, leaders: load.Leaders})
	})
	slices.SortFunc(p.nodes, func(a, b *spot) int { return int(a.id) - int(b.id) })
	for _, id := range metadata.Avoided(metadata.ListenerGaps(nodes)) {
		p.spot(id).avoided = true
	}
	if r.c.cfg.Live != nil {
		for _, id := range r.c.cfg.Live() {
			if s := p.spot(id); s != nil {
				s.live = true
			}
		}
	}
	for _, s := range p.nodes {
		s.avoided = s.avoided || r.c.cfg.Degraded != nil && r.c.cfg.Degraded(s.id)
		if s.live {
			p.live++
		}
	}
	r.places = p
	return p
}

func (p *placer) spot(id int32) *spot {
	i, ok := slices.BinarySearchFunc(p.nodes, id, func(s *spot, id int32) int { return int(s.id) - int(id) })
	if !ok {
		return nil
	}
	return p.nodes[i]
}

// add counts n more replicas on a node; n may be negative.
func (p *placer) add(node int32, leads bool, n int) {
	if s := p.spot(node); s != nil {
		s.replicas += n
		if leads {
			s.leaders += n
		}
	}
}

// liveOf returns how many of the nodes can be reached.
func (p *placer) liveOf(nodes []int32) (n int) {
	for _, id := range nodes {
		if s := p.spot(id); s != nil && s.live {
			n++
		}
	}
	return n
}

// nearlyFull is the percentage of a node's replica capacity above which a warning is logged.
const nearlyFull = 80

// checkCapacity refuses new partitions of a topic, which the placer has counted already, if a node lacks the
// memory for their replicas. The topics that consumer groups and transactions need are always created.
func (r *round) checkCapacity(topic string, ps []*controllerpb.Placement) *Error {
	if r.c.cfg.ReplicaCapacity == nil || metadata.IsInternal(topic) {
		return nil
	}
	added, most := map[int32]int{}, r.c.cfg.ReplicaCapacity()
	for _, part := range ps {
		for _, node := range part.Nodes {
			added[node]++
		}
	}
	for _, s := range r.placer().nodes {
		n := added[s.id]
		if n > 0 && s.replicas > most {
			err := refuse(ErrPolicy,
				"topic %q: node %d has %d replicas of partitions and memory for %d, and would get %d more: add nodes, give "+
					"them more memory (--memory-limit), or delete topics", topic, s.id, s.replicas-n, most, n)
			r.placer().count(ps, -1) // these replicas are refused; replicas of earlier topics in the request still count
			return err
		}
		if mark := most/100*nearlyFull + most%100*nearlyFull/100; s.replicas > mark && s.replicas-n <= mark {
			r.c.log.Warn("a node will soon have no memory for more partitions: add nodes, or give them more memory (--memory-limit)",
				"node", s.id, "replicas", s.replicas, "most", most)
		}
	}
	return nil
}

// count adds n to the replica count of a node for each replica in ps. n is 1, or -1 to undo this.
func (p *placer) count(ps []*controllerpb.Placement, n int) {
	for _, part := range ps {
		for i, node := range part.Nodes {
			p.add(node, i == 0, n)
		}
	}
}

// spread places n partitions of a topic, numbered from first on, with factor replicas each. Unreachable nodes get
// replicas only if there are too few reachable nodes. The preferred leader and a majority of each partition's
// replicas are always on reachable nodes.
func (p *placer) spread(request uuid.UUID, topic string, first, n, factor int) ([]*controllerpb.Placement, *Error) {
	switch {
	case factor < 1:
		return nil, refuse(ErrInvalidReplicationFactor, "topic %q: replication factor %d; at least 1 is needed, or -1 for the default", topic, factor)
	case factor > len(p.nodes):
		return nil, refuse(ErrInvalidReplicationFactor, "topic %q: replication factor %d is larger than the number of brokers, %d", topic, factor, len(p.nodes))
	case p.live < factor/2+1:
		return nil, refuse(ErrInvalidReplicationFactor, "topic %q: replication factor %d needs %d live brokers, there are %d of %d",
			topic, factor, factor/2+1, p.live, len(p.nodes))
	}
	for _, s := range p.nodes {
		s.topicReplicas, s.topicLeaders = 0, 0
	}
	h := fnv.New32a()
	h.Write(request[:])
	h.Write([]byte(topic))
	start := int(h.Sum32() % uint32(len(p.nodes)))
	out := make([]*controllerpb.Placement, n)
	flat := make([]int32, 0, n*factor)
	for i := range out {
		from := len(flat)
		racks := make(map[string]int, factor)
		for j := range factor {
			s := p.best(flat[from:], racks, j == 0, start+first+i)
			racks[s.rack]++
			s.replicas++
			s.topicReplicas++
			if j == 0 {
				s.leaders++
				s.topicLeaders++
			}
			flat = append(flat, s.id)
		}
		out[i] = &controllerpb.Placement{Nodes: flat[from:len(flat):len(flat)]}
	}
	p.level(out)
	return out, nil
}

// extend appends reachable nodes to a partition's node list, until the list has factor entries or no node is left.
// rotate breaks ties between nodes.
func (p *placer) extend(nodes []int32, factor, rotate int) []int32 {
	racks := make(map[string]int, factor)
	for _, id := range nodes {
		if s := p.spot(id); s != nil {
			racks[s.rack]++
		}
	}
	for len(nodes) < factor {
		s := p.best(nodes, racks, false, rotate)
		if s == nil || !s.live || s.drains {
			break
		}
		racks[s.rack]++
		s.replicas++
		s.topicReplicas++
		nodes = append(nodes, s.id)
	}
	return nodes
}

// level moves followers from the nodes that hold the most replicas of the topic to those that hold
// the fewest, until no two differ by more than one if possible: choosing the nodes of one partition
// after the other can leave larger differences. A move never reduces the number of racks of a
// partition, and both nodes must be reachable.
func (p *placer) level(ps []*controllerpb.Placement) {
	for range p.nodes {
		if !p.levelOnce(ps) {
			return
		}
	}
}

// levelOnce makes at most one move for each partition, and reports whether it made any.
func (p *placer) levelOnce(ps []*controllerpb.Placement) (moved bool) {
	for _, part := range ps {
		var lo *spot
		for _, s := range p.nodes {
			if s.live && !s.drains && !s.avoided && !slices.Contains(part.Nodes, s.id) && (lo == nil || s.topicReplicas < lo.topicReplicas) {
				lo = s
			}
		}
		if lo == nil {
			continue
		}
		for j := 1; j < len(part.Nodes); j++ {
			hi := p.spot(part.Nodes[j])
			if hi.topicReplicas < lo.topicReplicas+2 || !hi.live || hi.rack != lo.rack && p.rackIn(lo.rack, part.Nodes) {
				continue
			}
			hi.topicReplicas, hi.replicas = hi.topicReplicas-1, hi.replicas-1
			lo.topicReplicas, lo.replicas = lo.topicReplicas+1, lo.replicas+1
			part.Nodes[j], moved = lo.id, true
			break
		}
	}
	return moved
}

func (p *placer) rackIn(rack string, nodes []int32) bool {
	return slices.ContainsFunc(nodes, func(id int32) bool { return p.spot(id).rack == rack })
}

// best returns the node for the next replica: the one that comes first by the criteria in key.
func (p *placer) best(taken []int32, racks map[string]int, leader bool, rotate int) *spot {
	var best *spot
	var bestKey [6]int
	for i, s := range p.nodes {
		if slices.Contains(taken, s.id) || leader && !s.live {
			continue
		}
		dead := 0
		switch {
		case !s.live:
			dead = 3
		case s.drains:
			dead = 2
		case s.avoided:
			dead = 1
		}
		turn := ((i-rotate)%len(p.nodes) + len(p.nodes)) % len(p.nodes)
		key := [6]int{dead, racks[s.rack], s.topicReplicas, s.replicas, turn}
		if leader {
			key = [6]int{dead, s.topicLeaders, s.topicReplicas, s.leaders, s.replicas, turn}
		}
		if best == nil || slices.Compare(key[:], bestKey[:]) < 0 {
			best, bestKey = s, key
		}
	}
	return best
}
