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

// maxConcurrentMoves limits concurrent reassignments. A node copies only a few replicas at a time anyway, and a queued
// reassignment can't be replanned.
const maxConcurrentMoves = 16

// balancing is the leader's state between two calls of Balance.
type balancing struct {
	live      []int32   // the reachable nodes
	liveSince time.Time // when live last changed
	leaving   []int32   // the nodes that all replicas must move off
	idleSince time.Time // when a plan last found nothing to do; zero while there is work
	stalls    stallDetector

	measuredAt        time.Time // when the nodes' imbalances were last measured
	measureTriedAt    time.Time // when that was last attempted
	sizesMissingSince time.Time // zero while the sizes of all partitions are known

	// These fields keep the log from repeating itself.
	unlogged       map[placement.Goal]int // the number of reassignments that are not logged yet, by goal
	loggedAt       time.Time              // when reassignments were last logged
	loggedStuck    string                 // the last warning about partitions that block a drain
	loggedDeferred int                    // the last logged number of partitions that wait for an offline rack
}

// idleInterval is the time between two plans while there is nothing to do. A plan looks at every
// partition.
const idleInterval = 10 * time.Second

// logInterval is the minimum time between two log lines about reassignments.
const logInterval = time.Minute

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

	img := c.machine.Image()
	live := c.cfg.Live()
	now := c.cfg.Clock.Now()
	configs := c.configLayers(img)
	enabled := strings.EqualFold(configs.BrokerValue(config.PartitionBalance), "true")
	maxAbsence := config.Milliseconds(configs.BrokerNumber(config.PartitionAbsence))
	leaving := c.leaving(img, live, now, enabled, maxAbsence)

	b := &c.balancing
	b.observeNodes(live, leaving, now)
	use.absent = slices.DeleteFunc(slices.Clone(leaving), func(id int32) bool { return Drains(img.BrokerConfigs[id]) })
	c.usage.Store(new(use))

	history := c.currentHistory(img, &use, now)
	c.measure(img, &use, history, now)

	// While balancing is paused, replicas only move off the leaving nodes.
	paused := !enabled || c.manualPause(now) > 0 || now.Sub(b.liveSince) < c.cfg.Settling
	mayHaveWork := !paused || len(leaving) > 0
	planIsDue := now.Sub(b.idleSince) >= idleInterval
	if mayHaveWork && planIsDue {
		more, err = c.startMoves(ctx, img, use, history, paused)
	}

	// A move that keeps failing must not keep the history from being stored.
	storeErr := c.storeHistory(ctx, img, history)
	return more, cmp.Or(err, storeErr)
}

// observeNodes records the live and the leaving nodes. If either have changed, the next plan is due at once.
func (b *balancing) observeNodes(live, leaving []int32, now time.Time) {
	if !slices.Equal(b.live, live) || b.liveSince.IsZero() {
		b.live = live
		b.liveSince = now
		b.idleSince = time.Time{}
	}
	if !slices.Equal(b.leaving, leaving) {
		b.leaving = leaving
		b.idleSince = time.Time{}
	}
}

// manualPause returns how much longer balancing pauses after an operator's reassignment, which may prepare the removal
// of a node and must not be undone.
func (c *Controller) manualPause(now time.Time) time.Duration {
	manualMoveAt := c.manualMoveAt.Load()
	if manualMoveAt == nil {
		return 0
	}
	return max(0, c.cfg.ManualMovePause-now.Sub(*manualMoveAt))
}

// startMoves makes a plan and starts its moves, or with onlyLeaving those off leaving nodes. It updates history, and
// reports whether any reassignments are in progress.
func (c *Controller) startMoves(
	ctx context.Context, img *metadata.Image, use Usage, history placement.History, onlyLeaving bool,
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
	free := maxConcurrentMoves - changing
	lost := slices.DeleteFunc(slices.Clone(b.leaving), func(id int32) bool { return slices.Contains(b.live, id) })
	onlyRebuilds := free <= 0 && len(lost) > 0
	if onlyRebuilds {
		free = min(free+c.throttledMoves(img, &state), maxConcurrentMoves)
		onlyLeaving = true
	}
	if free <= 0 {
		return true, nil
	}

	// The planner would only move the single replicas around, so it waits for these moves.
	if moves := c.provisionalMoves(img, &state, free); !onlyLeaving && len(moves) > 0 {
		b.idleSince = time.Time{}
		err := c.startPlanned(ctx, img, moves)
		if err == nil || c.machine.Image() != img {
			return true, err
		}
		// Moves that are rejected in every round must not stop the balancing.
		c.log.Warn("partitions with a single replica can't get more", "error", err)
	}

	plan := placement.Make(state, free)
	if onlyLeaving {
		plan.Moves = slices.DeleteFunc(plan.Moves, func(m placement.Move) bool { return m.Goal != placement.Empty })
	} else if !b.awaitsSizes(&state, now) {
		history.Finish(state, plan)
	}
	if onlyRebuilds {
		plan.Moves = slices.DeleteFunc(plan.Moves, func(m placement.Move) bool { return !rebuilds(img, m, lost) })
	}
	c.logStuck(plan.Stuck)
	c.logDeferred(plan)

	more = changing+len(plan.Moves) > 0
	b.idleSince = time.Time{}
	if !more {
		b.idleSince = now
	}
	return more, c.startPlanned(ctx, img, plan.Moves)
}

// leaving returns the nodes to move all replicas off, in ascending order. They are the drained nodes and, if withAbsent
// is set, the nodes that have been unreachable for at least maxAbsence. Those count only while a majority is live.
// Otherwise the fault is probably elsewhere, and the remaining nodes could not hold everything.
func (c *Controller) leaving(
	img *metadata.Image, live []int32, now time.Time, withAbsent bool, maxAbsence time.Duration,
) (out []int32) {
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		awaySince, wasAway := c.growth.away[id]
		absent := wasAway && !slices.Contains(live, id) && now.Sub(awaySince) >= maxAbsence
		rebuild := withAbsent && absent && mostAreLive(img, live)
		if rebuild || Drains(img.BrokerConfigs[id]) {
			out = append(out, id)
		}
	}
	return out
}

// logStuck logs the partitions that can't leave a node, when their list changes.
func (c *Controller) logStuck(stuck []string) {
	text := ""
	if len(stuck) > 0 {
		text = fmt.Sprintf("%d partitions, such as: %s", len(stuck), stuck[0])
	}
	if text != "" && text != c.balancing.loggedStuck {
		c.log.Warn("can't drain a node: add a node, or lower the replication factor of topics",
			"stuck", text, "advice", placement.StuckAdvice)
	}
	c.balancing.loggedStuck = text
}

// logDeferred logs how many partitions are not rebuilt while a rack is offline, once the others have been started.
func (c *Controller) logDeferred(plan placement.Plan) {
	count := len(plan.Deferred)
	if len(plan.Moves) > 0 || count == c.balancing.loggedDeferred {
		return
	}

	c.balancing.loggedDeferred = count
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
	ctx, cancel := c.withDefaultTimeout(ctx)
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

// startPlanned starts the planned reassignments, and logs a summary at most once per logInterval.
func (c *Controller) startPlanned(ctx context.Context, img *metadata.Image, moves []placement.Move) error {
	var asked []Reassignment
	for _, m := range moves {
		asked = append(asked, Reassignment{Topic: m.Topic, Partition: m.Index, Nodes: m.Nodes})
	}

	b := &c.balancing
	now := c.cfg.Clock.Now()
	if b.unlogged == nil {
		b.unlogged = map[placement.Goal]int{}
	}
	for i, r := range c.reassignOwn(ctx, img, asked) {
		m := moves[i]
		if r.Err != nil {
			return fmt.Errorf("moving %s-%d to %v, because %s: %w", m.Topic, m.Index, m.Nodes, m.Why, r.Err)
		}
		c.log.Debug("reassigning a partition", "topic", m.Topic, "partition", m.Index, "to", m.Nodes, "why", m.Why)
		b.unlogged[m.Goal]++
	}

	if !b.loggedAt.IsZero() && now.Sub(b.loggedAt) < logInterval {
		return nil
	}
	for _, m := range moves {
		if n := b.unlogged[m.Goal]; n > 0 {
			c.log.Info("reassigning partitions automatically", "goal", string(m.Goal), "partitions", n, "why", m.Why)
			delete(b.unlogged, m.Goal)
			b.loggedAt = now
		}
	}
	return nil
}

// configLayers returns the broker configs of this node.
func (c *Controller) configLayers(img *metadata.Image) config.Layers {
	return config.Layers{
		Broker:  img.BrokerConfigs[c.cfg.NodeID],
		Cluster: img.BrokerConfigs[allBrokers],
		Static:  c.cfg.StaticConfigs,
	}
}

// Drains reports whether these broker configs mark a node as drained.
func Drains(configs map[string]string) bool { return strings.EqualFold(configs[config.Drain], "true") }

// checkDrain rejects the drain of a node unless other nodes have the disk space and memory for its replicas. others
// lists the other nodes that the same request drains.
func (r *round) checkDrain(node int32, others []int32) *Error {
	live := []int32{}
	for _, n := range r.placer().nodes {
		if n.live {
			live = append(live, n.id)
		}
	}

	use := *r.controller.lastUsage()
	use.absent = nil // Replicas that can't be rebuilt for another node do not prevent this drain.
	state := r.controller.balanceState(r.builder.Build(), live, &use)
	for i := range state.Nodes {
		n := &state.Nodes[i]
		n.Leaving = n.Leaving || n.ID == node || slices.Contains(others, n.ID)
	}

	if stuck := placement.Stuck(state); len(stuck) > 0 {
		return reject(ErrPolicy, "node %d can't be drained: %s%s. %s",
			node, stuck[0], andMore(len(stuck)-1), placement.StuckAdvice)
	}
	return nil
}

// checkCancel rejects the cancellation of a reassignment that a drain would start again from zero.
func (r *round) checkCancel(topic string, p *metadata.Partition) *Error {
	_, removing := p.Moves()
	for _, node := range removing {
		if Drains(r.builder.BrokerConfigs(node)) {
			return reject(ErrPolicy, "%s-%d would start to move again, because node %d is draining: "+
				"cancel the drain instead (chronik cluster drain %[3]d --cancel)", topic, p.Index, node)
		}
	}
	return nil
}

func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" (and %d more)", n)
}
