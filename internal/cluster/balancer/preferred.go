package balancer

import (
	"context"
	"log/slog"
	"slices"
	"sync"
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
// preferred leader has recently recovered from being degraded. Unless the interval is 0, PreferLeaders also evens out
// the leaderships of unavailable nodes.
func (b *Balancer) PreferLeaders(ctx context.Context, interval time.Duration) {
	pause := promptInterval
	if interval > 0 {
		pause = min(pause, interval)
	}
	var waited time.Duration
	var outages outageWatch
	for clock.Sleep(ctx, b.Clock, pause) == nil {
		waited += pause
		r := b.newRound(ctx)
		r.rebalances = interval > 0
		r.due = r.rebalances && waited >= interval
		if r.due {
			waited = 0
		}
		r.run(&outages, b.Logger)
	}
}

// round is one pass over a node's leaderships.
type round struct {
	img  *metadata.Image
	self int32
	// rebalances means that automatic leader rebalancing is enabled, and due that its interval has elapsed.
	rebalances, due bool
	// anyReturning means that some node has recently recovered from being degraded.
	anyReturning bool
	// racks has the preferred leader racks of the topics that configure any.
	racks map[string][]string
	// serves says whether a node is reachable and eligible to lead. lags says whether its replica is out of sync.
	// share returns the percentage of its preferred leaderships that it should hold now (health.Status.Share).
	serves func(node int32) bool
	lags   func(raftGroup uint64, node int32) bool
	share  func(node int32) (percent int, returning bool)
	// leader returns the node that leads a Raft group, or -1.
	leader func(raftGroup uint64) int32
	// transfer starts a transfer for each partition that this node leads, unless target returns -1 for it. It returns
	// their number.
	transfer func(target func(metadata.PartitionRef) int32) int
}

func (b *Balancer) newRound(ctx context.Context) *round {
	img := b.Image()
	unwanted := append(unwantedLeaders(img), b.RaftGroups.IneligiblePeers()...)
	return &round{
		img: img, self: b.Node, racks: b.leaderRacks(img), lags: b.View.Lags, anyReturning: b.Health().AnyReturning(),
		serves: func(node int32) bool { return !slices.Contains(unwanted, node) && b.View.Live(node) },
		share:  func(node int32) (int, bool) { return b.Health().Share(node, b.Clock.Now()) },
		leader: func(raftGroup uint64) int32 {
			node, _ := b.View.Leader(raftGroup)
			return node
		},
		transfer: func(target func(metadata.PartitionRef) int32) int { return b.transfer(ctx, img, target) },
	}
}

// run starts the round's transfers. The leveling waits for a round without other transfers, because it counts leaders.
func (r *round) run(outages *outageWatch, logger *slog.Logger) {
	preferred := r.prefer()
	if preferred > 0 {
		logger.Info("transferring leadership to the preferred leaders", "partitions", preferred)
	}
	if !r.rebalances {
		return
	}

	unavailable := r.unavailable()
	if !outages.spreadsNow(unavailable, r.due, r.ledByPreferred) || preferred > 0 {
		return
	}
	if n := r.spread(); n > 0 {
		logger.Info("transferring leadership to spread the partitions of unavailable nodes", "partitions", n, "nodes", unavailable)
	}
}

// unwantedLeaders returns the nodes that are drained, or lack a listener of the others.
func unwantedLeaders(img *metadata.Image) []int32 {
	nodes := slices.Clone(img.Avoided())
	for id := range img.Nodes {
		if controller.Drains(img.BrokerConfigs[id]) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// takes reports whether a node may get the leadership of a partition now.
func (r *round) takes(p *metadata.Partition, node int32) bool {
	percent, _ := r.share(node)
	return percentileOf(p.Group) < percent && r.serves(node) && !r.lags(p.Group, node)
}

// preferredLeader returns the node that leads a partition while all nodes are available.
func (r *round) preferredLeader(p *metadata.Partition, racks []string) int32 {
	return r.img.PreferredLeader(p, racks, func(int32) bool { return true })
}

// successor returns the node that should take over a partition now, or -1. A node other than the preferred leader gets
// it only for the sake of a better rack, so that the result of standIns lasts.
func (r *round) successor(p *metadata.Partition, racks []string) int32 {
	takes := func(node int32) bool { return node == r.self || r.takes(p, node) }
	to := r.img.PreferredLeader(p, racks, takes)
	if p.Change != nil || to == r.self || !takes(to) {
		return -1
	}
	_, returning := r.share(to)
	rebalances := r.due || r.rebalances && returning
	if rebalances && to == r.preferredLeader(p, racks) || r.img.RackRank(racks, to) < r.img.RackRank(racks, r.self) {
		return to
	}
	return -1
}

// percentileOf maps a Raft group to a number from 0 to 99. Even a few consecutive ids spread over that range.
func percentileOf(raftGroup uint64) int { return int(raftGroup * 61 % 100) }

// prefer starts the transfers to preferred leaders that are due, and returns their number.
func (r *round) prefer() int {
	if !r.due && len(r.racks) == 0 && !r.anyReturning {
		return 0
	}
	return r.transfer(func(ref metadata.PartitionRef) int32 { return r.successor(ref.Partition, r.racks[ref.Topic.Name]) })
}

// transfer implements round.transfer.
func (b *Balancer) transfer(ctx context.Context, img *metadata.Image, target func(metadata.PartitionRef) int32) (n int) {
	for _, replica := range b.RaftGroups.Replicas() {
		ref, ok := img.Groups.Get(replica.GroupID())
		if !ok || !replica.Status().Ready {
			continue
		}
		to := target(ref)
		if to < 0 {
			continue
		}
		replica.TransferFor(leadership.Rebalance, to)
		n++
		if n%transferBatch == 0 && clock.Sleep(ctx, b.Clock, transferPause) != nil {
			break
		}
	}
	return n
}

// racksByTopic caches the preferred leader racks for one image. It has only the topics that configure such racks.
type racksByTopic struct {
	mu    sync.Mutex
	img   *metadata.Image
	racks map[string][]string
}

func (b *Balancer) leaderRacks(img *metadata.Image) map[string][]string {
	b.racks.mu.Lock()
	defer b.racks.mu.Unlock()
	if b.racks.img != img {
		b.racks.img = img
		b.racks.racks = map[string][]string{}
		for name, t := range img.Topics.All() {
			if racks := b.LeaderRacks(img, t); len(racks) > 0 {
				b.racks.racks[name] = racks
			}
		}
	}
	return b.racks.racks
}
