package balancer

import (
	"context"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

const (
	// transferPause is the pause between batches of transfers to preferred leaders, which keeps them from
	// disturbing producers.
	transferPause = 100 * time.Millisecond
	transferBatch = 20
	// promptInterval is how often a node looks for leaderships that should not wait for the next
	// rebalance.
	promptInterval = 3 * time.Second
)

// PreferLeaders transfers this node's leaderships back to the preferred leaders once per interval. An interval of 0
// disables these periodic transfers. A leadership is transferred sooner if it belongs in another rack, or if its
// preferred leader has recently recovered from being degraded.
func (b *Balancer) PreferLeaders(ctx context.Context, interval time.Duration) {
	pause := promptInterval
	if interval > 0 {
		pause = min(pause, interval)
	}
	var waited time.Duration
	for clock.Sleep(ctx, b.Clock, pause) == nil {
		waited += pause
		r := round{img: b.Image(), self: b.Node, rebalances: interval > 0, due: interval > 0 && waited >= interval}
		if r.due {
			waited = 0
		}
		b.prefer(ctx, r)
	}
}

// round is one pass over a node's leaderships.
type round struct {
	img  *metadata.Image
	self int32
	// rebalances means that automatic leader rebalancing is enabled, and due that its interval has elapsed.
	rebalances, due bool
	// able says whether a node's replica can lead. share returns the percentage of its preferred leaderships that a
	// node should hold now (health.Status.Share).
	able  func(raftGroup uint64, node int32) bool
	share func(node int32) (percent int, returning bool)
}

// successor returns the node that should take over a partition now, or -1.
func (r *round) successor(p *metadata.Partition, racks []string) int32 {
	takes := func(node int32) bool {
		percent, _ := r.share(node)
		return node == r.self || percentileOf(p.Group) < percent && r.able(p.Group, node)
	}
	to := r.img.PreferredLeader(p, racks, takes)
	if p.Change != nil || to == r.self || !takes(to) {
		return -1
	}
	_, returning := r.share(to)
	if r.due || r.rebalances && returning || r.img.RackRank(racks, to) < r.img.RackRank(racks, r.self) {
		return to
	}
	return -1
}

// percentileOf maps a Raft group to a number from 0 to 99. Even a few consecutive ids spread over that range.
func percentileOf(raftGroup uint64) int { return int(raftGroup * 61 % 100) }

// prefer runs one round, and starts the leadership transfers that are due.
func (b *Balancer) prefer(ctx context.Context, r round) {
	racks := b.leaderRacks(r.img)
	if !r.due && len(racks) == 0 && !b.Health().AnyReturning() {
		return
	}
	avoided := r.img.Avoided()
	r.able = func(raftGroup uint64, node int32) bool {
		unwanted := slices.Contains(avoided, node) || controller.Drains(r.img.BrokerConfigs[node])
		return !unwanted && b.View.Live(node) && !b.View.Lags(raftGroup, node)
	}
	r.share = func(node int32) (int, bool) { return b.Health().Share(node, b.Clock.Now()) }
	n := 0
	for _, replica := range b.RaftGroups.Replicas() {
		ref, ok := r.img.Groups.Get(replica.GroupID())
		if !ok || !replica.Status().Ready {
			continue
		}
		to := r.successor(ref.Partition, racks[ref.Topic.Name])
		if to < 0 {
			continue
		}
		replica.TransferFor(leadership.Rebalance, to)
		if n++; n%transferBatch == 0 && clock.Sleep(ctx, b.Clock, transferPause) != nil {
			return
		}
	}
	if n > 0 {
		b.Logger.Info("transferring leadership to the preferred leaders", "partitions", n)
	}
}

// racksByTopic caches the preferred leader racks for one image. It has only the topics that configure such racks.
type racksByTopic struct {
	img   *metadata.Image
	racks map[string][]string
}

func (b *Balancer) leaderRacks(img *metadata.Image) map[string][]string {
	if b.racks.img != img {
		b.racks = racksByTopic{img, map[string][]string{}}
		for name, t := range img.Topics.All() {
			if racks := b.LeaderRacks(img, t); len(racks) > 0 {
				b.racks.racks[name] = racks
			}
		}
	}
	return b.racks.racks
}
