// Package balancer balances replicas and leaderships across the nodes of a cluster.
//
// On the metadata leader it collects the nodes' reports, and has the controller start the reassignments that package
// placement plans. On every node it transfers leaderships: periodically to the preferred leaders, and all of them
// when the node stops or becomes ineligible to lead. It spreads the leaderships of unavailable nodes over the others.
//
// An image is an immutable snapshot of the cluster metadata. A node's report describes its disk usage and its
// replicas. A node is degraded while it runs much slower than its peers (package health).
package balancer

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// Peers reaches the other nodes.
type Peers interface {
	Peers() []int32
	Connected(node int32) bool
	PeerVersion(node int32) uint32
	rpc.Caller
}

// Balancer runs the balancing loops of one node. All exported fields are required. Its loops run until their
// context ends, each in a goroutine of the caller.
type Balancer struct {
	Node       int32
	Clock      clock.Clock
	Logger     *slog.Logger
	Peers      Peers
	View       *gossip.View
	Image      func() *metadata.Image
	Controller *controller.Controller
	RaftGroups *multiraft.Service
	// Report describes this node's disk and replicas.
	Report func() *gossip.Report
	// Factors returns how many replicas the partitions of each internal topic should have.
	Factors func() map[string]int
	// Health returns which nodes are degraded.
	Health func() *health.Status
	// LeaderRacks returns the racks in which a topic's leaders should be, the best first.
	LeaderRacks func(*metadata.Image, *metadata.Topic) []string

	ineligible reasons
	racks      racksByTopic
}

const (
	// balanceInterval is how often the metadata leader checks whether to reassign partitions.
	balanceInterval = 2 * time.Second
	// reportTimeout bounds the wait for one node's report.
	reportTimeout = 5 * time.Second
)

// Run spreads metadata voters and replicas to the nodes that join the cluster, and keeps the load of the nodes even.
// It acts only while this node is the metadata leader.
func (b *Balancer) Run(ctx context.Context) {
	var use controller.Usage
	var reports reportSchedule
	growing := failureLog{ctx, b.Logger, "could not update the metadata voters or add replicas; will retry"}
	moving := failureLog{ctx, b.Logger, "could not rebalance partitions; will retry"}
	var grown, moved string
	for interval := balanceInterval; clock.Sleep(ctx, b.Clock, interval) == nil; {
		if !b.Controller.Leads() {
			use = controller.Usage{}
			reports = reportSchedule{}
		} else if now := b.Clock.Now(); reports.due(now, b.View.LiveNodes()) {
			use.Add(now, b.collect(ctx))
		}
		grown = growing.by(b.Controller.Grow(ctx, b.Factors()), grown)
		more, err := b.Controller.Balance(ctx, use)
		moved = moving.by(err, moved)
		if more {
			interval = balanceInterval / 4
		} else {
			interval = balanceInterval
		}
	}
}

// failureLog logs why a task fails, and suppresses repeats of the same error.
type failureLog struct {
	ctx  context.Context
	log  *slog.Logger
	what string
}

// by logs err unless its text equals told, the error that was logged last. It returns told for the next call.
func (t failureLog) by(err error, told string) string {
	if err == nil || t.ctx.Err() != nil || errors.Is(err, multiraft.ErrNotLeader) { // the next leader continues the task
		return ""
	}
	if text := err.Error(); text != told {
		t.log.Warn(t.what, "error", text)
	}
	return err.Error()
}

// collect asks all nodes that can be reached for their reports. The report of any other node is nil.
func (b *Balancer) collect(ctx context.Context) map[int32]*gossip.Report {
	var mu sync.Mutex
	out := map[int32]*gossip.Report{}
	for id := range b.Image().Nodes {
		out[id] = nil
	}
	out[b.Node] = b.Report()
	asked := clock.Group{Clock: b.Clock}
	for _, id := range b.View.LiveNodes() {
		if id == b.Node {
			continue
		}
		asked.Go(func() {
			ctx, cancel := clock.WithTimeout(ctx, b.Clock, reportTimeout)
			defer cancel()
			if r := b.askReport(ctx, id); r != nil {
				mu.Lock()
				defer mu.Unlock()
				out[id] = r
			}
		})
	}
	asked.Wait()
	return out
}

func (b *Balancer) askReport(ctx context.Context, node int32) *gossip.Report {
	body, err := b.Peers.Call(ctx, node, rpc.MethodReport, nil)
	if err == nil {
		var r *gossip.Report
		if r, err = gossip.DecodeReport(body); err == nil {
			return r
		}
	}
	b.Logger.Debug("could not get a node's disk and partition report", "node", node, "error", err)
	return nil
}
