package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// measureInterval is the longest time between two measurements of the nodes' imbalances. It also bounds how often they
// are written to the metadata.
const measureInterval = 5 * time.Minute

// maxReportWait is how long the history waits for missing sizes of partitions. Some may never be reported.
const maxReportWait = 5 * time.Minute

// balanceDelay returns how long an imbalance must last.
func (c *Controller) balanceDelay(img *metadata.Image) time.Duration {
	return config.Milliseconds(c.configLayers(img).BrokerNumber(config.PartitionBalanceDelay))
}

// storedHistory returns the history in the metadata. It leaves out an entry that it can't read, which is then replaced.
func storedHistory(img *metadata.Image) placement.History {
	history := placement.History{}
	for id := range img.Nodes {
		var past placement.NodeHistory
		if json.Unmarshal([]byte(img.BrokerConfigs[id][metadata.BalancerHistory]), &past) == nil {
			history[id] = past
		}
	}
	return history
}

// currentHistory returns the stored history, with the changes of the nodes since then. A single node needs none. It may
// be called by any goroutine.
func (c *Controller) currentHistory(img *metadata.Image, use *Usage, now time.Time) placement.History {
	history := storedHistory(img)
	for id, n := range img.Nodes {
		if _, known := history[id]; !known && hasRegistered(n) && len(img.Nodes) > 1 {
			history.Adopt(c.balanceState(img, nil, use))
		}
	}
	history.Note(c.nodeStates(img, nil, use), now)
	return history
}

// hasRegistered is false for a founding node that has never started, whose rack is not known.
func hasRegistered(n *metadata.Node) bool { return n.KafkaHost != "" }

// postpone sets the waits of s as the next plan will have them. It may be called by any goroutine.
func (c *Controller) postpone(img *metadata.Image, s *placement.State) {
	now := c.cfg.Clock.Now()
	c.currentHistory(img, c.lastUsage(), now).Postpone(s, now, c.balanceDelay(img))
}

// measure updates the imbalances in history, if it is time to. It does that even while balancing is paused.
func (c *Controller) measure(img *metadata.Image, use *Usage, history placement.History, now time.Time) {
	b := &c.balancing
	delay := c.balanceDelay(img)
	interval := max(min(measureInterval, delay/10), c.cfg.Settling)
	tooSoon := now.Sub(b.measuredAt).Abs() < interval || now.Sub(b.measureTriedAt).Abs() < min(interval, idleInterval)
	if len(history) == 0 || tooSoon || now.Sub(b.liveSince) < c.cfg.Settling {
		return
	}

	b.measureTriedAt = now
	state := c.balanceState(img, b.live, use)
	if !b.awaitsSizes(&state, now) && history.Measure(state, now, delay) {
		b.measuredAt = now
	}
}

// awaitsSizes reports whether sizes are missing that are expected soon. The reports of a node that has just started
// lack the replicas that are not open yet, which must neither end an imbalance nor finish an added node.
func (b *balancing) awaitsSizes(s *placement.State, now time.Time) bool {
	if !slices.ContainsFunc(s.Partitions, func(p placement.Partition) bool { return p.Unreported }) {
		b.sizesMissingSince = time.Time{}
		return false
	}

	if b.sizesMissingSince.IsZero() {
		b.sizesMissingSince = now
	}
	return now.Sub(b.sizesMissingSince).Abs() < maxReportWait
}

// storeHistory writes the entries that differ from those in img.
func (c *Controller) storeHistory(ctx context.Context, img *metadata.Image, history placement.History) error {
	stored := storedHistory(img)
	ask := &controllerpb.AskAlterConfigs{}
	for _, id := range slices.Sorted(maps.Keys(history)) {
		if past, known := stored[id]; (known && past == history[id]) || !hasRegistered(img.Nodes[id]) {
			continue
		}

		text, _ := json.Marshal(history[id]) // Encoding strings and numbers can't fail.
		ask.Changes = append(ask.Changes, &controllerpb.AskAlterConfigs_Change{
			Type: int32(ResourceBroker), Resource: fmt.Sprint(id),
			Ops: []*controllerpb.AskAlterConfigs_Op{{Name: metadata.BalancerHistory, Value: new(string(text))}},
		})
	}
	if len(ask.Changes) == 0 {
		return nil
	}

	// An item fails only if its node was removed meanwhile.
	_, err := c.decideOwn(ctx, img, &controllerpb.Ask{What: &controllerpb.Ask_AlterConfigs{AlterConfigs: ask}})
	return err
}

// historyUpdate decides a change of storeHistory, to which the rules for clients' configs do not apply.
func historyUpdate(node int32, ch *controllerpb.AskAlterConfigs_Change) *controllerpb.ConfigUpdate {
	history := &controllerpb.Config{Name: metadata.BalancerHistory, Value: ch.Ops[0].GetValue()}
	return &controllerpb.ConfigUpdate{Node: node, Set: []*controllerpb.Config{history}}
}
