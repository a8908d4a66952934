package controller

import (
	"cmp"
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

	measured   time.Time // when the nodes' imbalances were last measured
	tried      time.Time // when that was last attempted
	unreported time.Time // since when the sizes of some partitions have been missing, or zero

	deferred int // the last logged number of partitions that wait for an offline rack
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
		c.usage.Store(nil)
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
	use.absent = slices.DeleteFunc(slices.Clone(leaving), func(id int32) bool { return Drains(img.BrokerConfigs[id]) })
	c.usage.Store(new(use))

	history := c.currentHistory(img, &use, now)
	c.measure(img, &use, history, now)

	onlyEmpty := !enabled || c.manualPause(now) > 0 || now.Sub(b.since) < c.cfg.Settling
	rests := onlyEmpty && len(leaving) == 0 || now.Sub(b.rested) < restInterval
	if !rests {
		more, err = c.startMoves(ctx, img, use, history, onlyEmpty)
	}
	stored := c.storeHistory(ctx, img, history) // A move that keeps failing must not stop the history.
	return more, cmp.Or(err, stored)
}

// manualPause returns how much longer balancing pauses after an operator's reassignment, which may prepare the removal
// of a node and must not be undone.
func (c *Controller) manualPause(now time.Time) time.Duration {
	orderedAt := c.orderedAt.Load()
	if orderedAt == nil {
		return 0
	}
	return max(0, c.cfg.ManualMovePause-now.Sub(*orderedAt))
}

// startMoves makes a plan and starts its moves, or with onlyEmpty those off leaving nodes. It updates history, and
// reports whether any reassignments are in progress.
func (c *Controller) startMoves(
	ctx context.Context, img *metadata.Image, use Usage, history placement.History, onlyEmpty bool,
) (more bool, err error) {
	b := &c.balancing
	now := c.cfg.Clock.Now()
	use.stalled = b.stalls.observe(img, &use, now)
	state := c.balanceState(img, b.live, &use)
	history.Postpone(&state, now, c.balanceDelay(img))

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
	} else if !b.awaitsSizes(&state, now) {
		history.Finish(state, plan)
	}
	c.tellStuck(plan.Stuck)
	c.logDeferred(plan)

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
		away = away && absent && !slices.Contains(live, id) && mostAreLive(img, live) && now.Sub(since) >= limit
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

// logDeferred logs how many partitions are not rebuilt while a rack is offline, once the others have been started.
func (c *Controller) logDeferred(plan placement.Plan) {
	count := len(plan.Deferred)
	if len(plan.Moves) > 0 || count == c.balancing.deferred {
		return
	}

	c.balancing.deferred = count
	if count > 0 {
		c.log.Warn("partitions stay under-replicated while a rack is offline",
			"partitions", count, "stuck", plan.Deferred[0], "advice", placement.DeferredAdvice)
	}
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

// checkDrain refuses to drain a node unless other nodes have the disk space and memory for its replicas. others lists
// the other nodes that the same request drains.
func (r *round) checkDrain(node int32, others []int32) *Error {
	live := []int32{}
	for _, s := range r.placer().nodes {
		if s.live {
			live = append(live, s.id)
		}
	}

	use := *r.c.lastUsage()
	use.absent = nil // Replicas that can't be rebuilt for another node do not prevent this drain.
	state := r.c.balanceState(r.b.Build(), live, &use)
	for i := range state.Nodes {
		n := &state.Nodes[i]
		n.Leaving = n.Leaving || n.ID == node || slices.Contains(others, n.ID)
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
