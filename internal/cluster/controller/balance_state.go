package controller

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// lastUsage returns the figures of the last call of Balance, which must not be modified. They are empty unless this
// node leads.
func (c *Controller) lastUsage() *Usage { return cmp.Or(c.usage.Load(), &Usage{}) }

// BalanceState describes the cluster as the balancer sees it. Only the leader knows disks and sizes.
func (c *Controller) BalanceState(live []int32) placement.State {
	img := c.machine.Image()
	s := c.balanceState(img, live, c.lastUsage())
	c.postpone(img, &s)
	return s
}

// capacityOf describes a node's disk and memory. A node that has not reported its memory is assumed to be like this
// one.
func (c *Controller) capacityOf(n *metadata.Node, use *Usage) placement.Node {
	memory, reported := use.memory[n.ID]
	if !reported {
		memory.mostReplicas = c.cfg.MostReplicas
		if c.cfg.ReplicaCapacity != nil {
			memory.replicaCapacity = c.cfg.ReplicaCapacity()
		}
	}

	return placement.Node{
		ID: n.ID, Rack: n.Rack,
		DiskSize: use.Disks[n.ID].Size, DiskFree: use.Disks[n.ID].Free, DiskReserve: c.cfg.DiskReserve,
		ReplicaCapacity: memory.replicaCapacity, MostReplicas: memory.mostReplicas,
	}
}

// rulesOf returns a partition with the fields that are the same for all partitions of a topic.
func (c *Controller) rulesOf(img *metadata.Image, t *metadata.Topic) placement.Partition {
	configs := c.configLayers(img).Topic(t.Configs)
	return placement.Partition{
		Topic:       t.Name,
		Pinned:      hasPinConfig(t.Configs) && configs.Bool(config.ReplicasPinned),
		Assigned:    c.pins.has(t.ID),
		Internal:    metadata.IsInternal(t.Name) || t.OfRegistry(),
		Shrinks:     metadata.IsInternal(t.Name) || c.registryRegrows(img, t),
		LeaderRacks: configs.List(config.LeaderRacks),
	}
}

// registryRegrows reports whether a topic is the registry's, and would get back a replica that a drain takes from it.
// It grows to the replication factor of the offsets topic.
func (c *Controller) registryRegrows(img *metadata.Image, t *metadata.Topic) bool {
	if !t.OfRegistry() {
		return false
	}

	replicas := len(t.Partitions[0].Target())
	configured := c.configLayers(img).BrokerNumber("offsets.topic.replication.factor")
	return config.InternalReplication(int(configured), replicas) == replicas
}

// nodeStates describes the nodes to package placement, without the bytes that are on their way.
func (c *Controller) nodeStates(img *metadata.Image, live []int32, use *Usage) (nodes []placement.Node) {
	avoided := img.Avoided()
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		n := c.capacityOf(img.Nodes[id], use)
		n.Up = slices.Contains(live, id) && !slices.Contains(use.hanging, id)
		n.Absent = slices.Contains(use.absent, id)
		n.Leaving = n.Absent || Drains(img.BrokerConfigs[id])
		n.Avoided = slices.Contains(avoided, id)
		n.Degraded = c.cfg.Degraded != nil && c.cfg.Degraded(id)
		nodes = append(nodes, n)
	}
	return nodes
}

// balanceState describes the cluster to package placement, without the waits.
func (c *Controller) balanceState(img *metadata.Image, live []int32, use *Usage) placement.State {
	s := placement.State{Nodes: c.nodeStates(img, live, use), Partitions: make([]placement.Partition, 0, img.Groups.Len())}
	incoming := map[int32]int64{}
	staying := map[int32]int64{}
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		t := img.Topics.At(name)
		rules := c.rulesOf(img, t)
		for _, p := range t.Partitions {
			part := use.describe(p, rules)
			s.Partitions = append(s.Partitions, part)

			for _, id := range part.Nodes {
				held := use.held[id][p.Group]
				incoming[id] += max(0, part.Bytes-held)
				staying[id] += held
			}
			if part.Changing && s.Waits(&part) {
				for _, id := range part.Losing {
					staying[id] += use.held[id][p.Group]
				}
			}
		}
	}

	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Incoming = incoming[n.ID]
		n.Outgoing = -staying[n.ID]
		for _, bytes := range use.held[n.ID] {
			n.Outgoing += bytes
		}
	}
	return s
}

// describe completes part, which has its topic's rules, with the replicas and figures of p.
func (u *Usage) describe(p *metadata.Partition, part placement.Partition) placement.Partition {
	part.Index = p.Index
	bytes, reported := u.Bytes[p.Group]
	part.Bytes = bytes
	part.Unreported = !reported
	part.Rate = u.Rate[p.Group]
	for _, r := range p.Target() {
		part.Nodes = append(part.Nodes, r.Node)
		if !slices.Contains(p.Replicas, r) {
			part.Gaining = append(part.Gaining, r.Node)
		}
	}

	if p.Change != nil {
		part.Changing = true
		_, part.Losing = p.Moves()
		part.Abandoned = abandonedNodes(p)
		part.Unhealthy = u.unhealthyNodes(p)
		part.Stalled = u.stalled[p.Group]
	}
	return part
}

// DescribePlacement returns what clients need to preview the balancer's plans, or nil unless this node leads.
func (c *Controller) DescribePlacement() *adminapi.Placement {
	if !c.Leads() {
		return nil
	}

	img := c.machine.Image()
	use := c.lastUsage()
	s := placement.State{Nodes: c.nodeStates(img, nil, use)}
	c.postpone(img, &s)

	out := &adminapi.Placement{
		Nodes: map[int32]adminapi.NodeCapacity{}, Topics: map[string]adminapi.TopicPlacement{},
		RackWaitMillis: s.RackWait.Milliseconds(), DiskWaitMillis: s.DiskWait.Milliseconds(),
		ManualPauseMillis: c.manualPause(c.cfg.Clock.Now()).Milliseconds(),
	}
	configs := c.configLayers(img)
	if rate := ReassignmentRate(img, configs); rate != noThrottle {
		out.ThrottledRate = rate
		out.ThrottleEndsWithDrain = rate != configs.BrokerNumber(config.ReassignmentRate)
	}
	for _, n := range s.Nodes {
		out.Nodes[n.ID] = adminapi.NodeCapacity{
			ReplicaCapacity: n.ReplicaCapacity, MostReplicas: n.MostReplicas, DiskReserve: n.DiskReserve,
			Absent: n.Absent, Degraded: n.Degraded, WaitMillis: n.Wait.Milliseconds(), CountIsDue: n.CountIsDue,
			Draining: Drains(img.BrokerConfigs[n.ID]),
		}
	}

	for name, t := range img.Topics.All() {
		r := c.rulesOf(img, t)
		if r.Pinned || r.Assigned || r.Internal || len(r.LeaderRacks) > 0 {
			out.Topics[name] = adminapi.TopicPlacement{
				Pinned: r.Pinned, Assigned: r.Assigned, Internal: r.Internal, Shrinks: r.Shrinks, LeaderRacks: r.LeaderRacks,
			}
		}
	}
	return out
}

// abandonedNodes returns the nodes that got a replica for an earlier target of the partition's reassignment, and are
// in neither the current target nor the original replica set.
func abandonedNodes(p *metadata.Partition) (nodes []int32) {
	named := p.Nodes()
	for _, r := range p.Change.Adding {
		if !slices.Contains(named, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}
