package controller

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// movesAtOnce limits concurrent reassignments. A node copies only a few replicas at a time anyway, and a queued
// reassignment can't be replanned.
const movesAtOnce = 16

// balancing is the leader's state between two calls of Balance.
type balancing struct {
	live    []int32
	since   time.Time              // when the set of live nodes last changed
	leaving []int32                // nodes to be drained
	rested  time.Time              // when the plan was last empty; zero while there is work
	stuck   string                 // the last logged warning about partitions that block a drain
	moved   map[placement.Goal]int // reassignments by goal that are not logged yet; toldAt is the last log time
	toldAt  time.Time
	stalls  stallDetector
}

// restInterval is the time between two plans while there is nothing to do. A plan looks at every
// partition.
const restInterval = 10 * time.Second

// tellInterval is the minimum time between two log lines about reassignments.
const tellInterval = time.Minute

// Leads reports whether this node is the active controller.
func (c *Controller) Leads() bool { return c.status().Ready }

// Balance starts the next reassignments that package placement plans, if this node leads, and reports whether any are
// in progress. The goroutine that calls Grow must call Balance every few seconds, and more often while reassignments
// are in progress.
func (c *Controller) Balance(ctx context.Context, use Usage) (more bool, err error) {
	c.pins.expire(c.cfg.Clock.Now())
	if !c.Leads() || c.cfg.Live == nil {
		c.balancing = balancing{}
		return false, nil
	}
	img, live, now := c.machine.Image(), c.cfg.Live(), c.cfg.Clock.Now()
	b := &c.balancing
	if !slices.Equal(b.live, live) || b.since.IsZero() {
		b.live, b.since, b.rested = live, now, time.Time{}
	}
	set := c.configLayers(img)
	enabled := strings.EqualFold(set.BrokerValue(config.PartitionBalance), "true")
	leaving := c.leaving(img, live, now, enabled, config.Milliseconds(set.BrokerNumber(config.PartitionAbsence)))
	if !slices.Equal(leaving, b.leaving) {
		b.leaving, b.rested = leaving, time.Time{}
	}
	// Balancing must not undo an operator's reassignments, which may prepare the removal of a node.
	orderedAt := c.orderedAt.Load()
	ordered := orderedAt != nil && now.Sub(*orderedAt) < c.cfg.ManualMovePause
	onlyEmpty := !enabled || ordered || now.Sub(b.since) < c.cfg.Settling
	if onlyEmpty && len(leaving) == 0 || now.Sub(b.rested) < restInterval {
		return false, nil
	}
	use.stalled = b.stalls.observe(img, &use, now)
	state := BalanceState(img, live, use)
	c.pins.mark(img, state.Partitions)
	for i := range state.Nodes {
		n := &state.Nodes[i]
		if !n.Leaving && slices.Contains(leaving, n.ID) {
			n.Leaving, n.Absent = true, true
		}
		n.MostReplicas = c.cfg.MostReplicas
	}
	changing := 0
	for i := range state.Partitions {
		if p := &state.Partitions[i]; p.Changing && !state.Waits(p) {
			changing++
		}
	}
	if changing >= movesAtOnce {
		return true, nil
	}
	plan := placement.Make(state, movesAtOnce-changing)
	if onlyEmpty {
		plan.Moves = slices.DeleteFunc(plan.Moves, func(m placement.Move) bool { return m.Goal != placement.Empty })
	}
	c.tellStuck(plan.Stuck)
	more = changing+len(plan.Moves) > 0
	b.rested = time.Time{}
	if !more {
		b.rested = now
	}
	return more, c.carryOut(ctx, img, plan.Moves)
}

// leaving returns the nodes to move all replicas off, in ascending order: the drained nodes and, if absent is
// set, those unreachable for at least limit. The latter count only while a majority is live. Otherwise the
// fault is probably elsewhere, and the remaining nodes could not hold everything.
func (c *Controller) leaving(img *metadata.Image, live []int32, now time.Time, absent bool, limit time.Duration) (out []int32) {
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		since, away := c.growth.away[id]
		away = away && absent && !slices.Contains(live, id) && 2*len(live) > len(img.Nodes) && now.Sub(since) >= limit
		if away || Drains(img.BrokerConfigs[id]) {
			out = append(out, id)
		}
	}
	return out
}

// tellStuck logs the partitions that can't leave a node, when their list changes.
func (c *Controller) tellStuck(stuck []string) {
	text := ""
	if len(stuck) > 0 {
		text = fmt.Sprintf("%d partitions, such as: %s", len(stuck), stuck[0])
	}
	if text != "" && text != c.balancing.stuck {
		c.log.Warn("can't drain a node: add a node, or lower the replication factor of topics", "stuck", text, "advice", placement.StuckAdvice)
	}
	c.balancing.stuck = text
}

// reassignOwn is Reassign for moves that this node has planned from img, as the leader.
func (c *Controller) reassignOwn(ctx context.Context, img *metadata.Image, all []Reassignment) []ReassignResult {
	return reassign(ctx, all, false, func(ctx context.Context, a *controllerpb.Ask, items int) (*controllerpb.Answer, error) {
		if items == 0 {
			return &controllerpb.Answer{}, nil
		}
		return c.decideOwn(ctx, img, a)
	})
}

// decideOwn carries out a request that this node has planned from img, as the leader. Unlike a
// client's request, it is not sent to the next leader, which plans by itself.
func (c *Controller) decideOwn(ctx context.Context, img *metadata.Image, a *controllerpb.Ask) (*controllerpb.Answer, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	id, err := metadata.NewRequestID(img.Index, rand.Reader)
	if err != nil {
		return nil, err
	}
	a.Id = id[:]
	d, err := newDecision(a, c.cfg.Limits.Items)
	if err != nil {
		return nil, err
	}
	d.planned = img
	return c.decide(ctx, d)
}

// carryOut starts the planned reassignments, and logs a summary at most once per tellInterval.
func (c *Controller) carryOut(ctx context.Context, img *metadata.Image, moves []placement.Move) error {
	var asked []Reassignment
	for _, m := range moves {
		asked = append(asked, Reassignment{Topic: m.Topic, Partition: m.Index, Nodes: m.Nodes})
	}
	b, now := &c.balancing, c.cfg.Clock.Now()
	if b.moved == nil {
		b.moved = map[placement.Goal]int{}
	}
	for i, r := range c.reassignOwn(ctx, img, asked) {
		m := moves[i]
		if r.Err != nil {
			return fmt.Errorf("moving %s-%d to %v, because %s: %w", m.Topic, m.Index, m.Nodes, m.Why, r.Err)
		}
		c.log.Debug("reassigning a partition", "topic", m.Topic, "partition", m.Index, "to", m.Nodes, "why", m.Why)
		b.moved[m.Goal]++
	}
	if b.toldAt.IsZero() || now.Sub(b.toldAt) >= tellInterval {
		for _, m := range moves {
			if n := b.moved[m.Goal]; n > 0 {
				c.log.Info("reassigning partitions automatically", "goal", string(m.Goal), "partitions", n, "why", m.Why)
				delete(b.moved, m.Goal)
				b.toldAt = now
			}
		}
	}
	return nil
}

// configLayers returns the broker configs of this node.
func (c *Controller) configLayers(img *metadata.Image) config.Layers {
	return config.Layers{Broker: img.BrokerConfigs[c.cfg.NodeID], Cluster: img.BrokerConfigs[-1], Static: c.cfg.StaticConfigs}
}

// Drains reports whether these broker configs mark a node as drained.
func Drains(configs map[string]string) bool { return strings.EqualFold(configs[config.Drain], "true") }

// BalanceState describes the cluster to package placement.
func BalanceState(img *metadata.Image, live []int32, use Usage) placement.State {
	s := placement.State{Partitions: make([]placement.Partition, 0, img.Groups.Len())}
	avoided := img.Avoided()
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		disk := use.Disks[id]
		up := slices.Contains(live, id) && !slices.Contains(use.hanging, id)
		s.Nodes = append(s.Nodes, placement.Node{ID: id, Rack: img.Nodes[id].Rack, Up: up, Leaving: Drains(img.BrokerConfigs[id]),
			Avoided: slices.Contains(avoided, id), DiskSize: disk.Size, DiskFree: disk.Free})
	}
	incoming, staying := map[int32]int64{}, map[int32]int64{}
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		for _, p := range img.Topics.At(name).Partitions {
			part := placement.Partition{Topic: name, Index: p.Index, Changing: p.Change != nil,
				Shrinks: metadata.IsInternal(name), Bytes: use.Bytes[p.Group], Rate: use.Rate[p.Group]}
			_, part.Losing = p.Moves()
			for _, r := range p.Target() {
				part.Nodes = append(part.Nodes, r.Node)
				held := use.held[r.Node][p.Group]
				incoming[r.Node] += max(0, part.Bytes-held)
				staying[r.Node] += held
				if !slices.Contains(p.Replicas, r) {
					part.Gaining = append(part.Gaining, r.Node)
				}
			}
			if part.Changing {
				part.Unhealthy, part.Stalled = use.unhealthyNodes(p), use.stalled[p.Group]
				part.Abandoned = abandonedNodes(p)
			}
			if part.Changing && s.Waits(&part) {
				for _, id := range part.Losing {
					staying[id] += use.held[id][p.Group]
				}
			}
			s.Partitions = append(s.Partitions, part)
		}
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Incoming, n.Outgoing = incoming[n.ID], -staying[n.ID]
		for _, bytes := range use.held[n.ID] {
			n.Outgoing += bytes
		}
	}
	return s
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

// checkDrain refuses to drain a node if its replicas have nowhere to go. others lists the other nodes that the same
// request drains.
func (r *round) checkDrain(node int32, others []int32) *Error {
	live := []int32{}
	for _, s := range r.placer().nodes {
		if s.live {
			live = append(live, s.id)
		}
	}
	state := BalanceState(r.b.Build(), live, Usage{})
	for i := range state.Nodes {
		n := &state.Nodes[i]
		n.Leaving = n.Leaving || n.ID == node || slices.Contains(others, n.ID)
		n.MostReplicas = r.c.cfg.MostReplicas
	}
	for i := range state.Partitions {
		state.Partitions[i].Changing = false // the drain starts from the target of a running reassignment
	}
	if stuck := placement.Stuck(state); len(stuck) > 0 {
		return refuse(ErrPolicy, "node %d can't be drained: %s%s. %s", node, stuck[0], andMore(len(stuck)-1), placement.StuckAdvice)
	}
	return nil
}

func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" (and %d more)", n)
}
