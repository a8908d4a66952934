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

// postpone sets the waits of s as the next plan will have them. It may be called by any goroutine.
func (c *Controller) postpone(img *metadata.Image, s *placement.State) {
	now := c.cfg.Clock.Now()
	history := storedHistory(img)
	history.Note(s.Nodes, now)
	history.Postpone(s, now, c.balanceDelay(img))
}

// observe returns the stored history, brought up to date. It does that even while balancing is paused. A single node
// needs no history, and that of a cluster begins once its nodes have settled.
func (c *Controller) observe(img *metadata.Image, use *Usage, now time.Time) placement.History {
	b := &c.balancing
	history := storedHistory(img)
	if len(history) == 0 {
		if len(img.Nodes) < 2 || now.Sub(b.since) < c.cfg.Settling {
			return history
		}
		history.Begin(c.balanceState(img, b.live, use))
	}
	history.Note(c.nodeStates(img, b.live, use), now)

	// The reports of a node that has just started may lack replicas, which must not end a wait.
	delay := c.balanceDelay(img)
	interval := max(min(measureInterval, delay/10), c.cfg.Settling)
	if now.Sub(b.since) >= interval && now.Sub(b.measured).Abs() >= interval {
		b.measured = now
		history.Measure(c.balanceState(img, b.live, use), now, delay)
	}

	// The rack of a founding node is not known before it registers.
	maps.DeleteFunc(history, func(id int32, _ placement.NodeHistory) bool { return img.Nodes[id].KafkaHost == "" })
	return history
}

// storeHistory writes the entries that differ from those in img.
func (c *Controller) storeHistory(ctx context.Context, img *metadata.Image, history placement.History) error {
	stored := storedHistory(img)
	ask := &controllerpb.AskAlterConfigs{}
	for _, id := range slices.Sorted(maps.Keys(history)) {
		if past, known := stored[id]; known && past == history[id] {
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
	return &controllerpb.ConfigUpdate{Node: node, Set: []*controllerpb.Config{{Name: metadata.BalancerHistory, Value: ch.Ops[0].GetValue()}}}
}
