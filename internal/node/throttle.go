package node

import (
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// newThrottle creates the replication throttle. It picks up config changes immediately.
func (c *Core) newThrottle() *throttle.Replication {
	rate := func(name string) func() int64 {
		return func() int64 { return c.configs.number(name) }
	}
	moves := &moveThrottle{configs: c.configs, live: c.view.Live}

	return &throttle.Replication{
		Node:     c.cfg.ID(),
		Leader:   throttle.NewLimit(rate(config.LeaderThrottledRate)),
		Follower: throttle.NewLimit(rate(config.FollowerThrottledRate)),
		Replicas: func(topic string) (leader, follower throttle.Replicas) {
			t := c.configs.topic(topic)
			return t.LeaderThrottled, t.FollowerThrottled
		},
		MovesOut: throttle.NewLimit(moves.rate),
		MovesIn:  throttle.NewLimit(moves.rate),
		Moves:    moves.applies,
	}
}

// moveThrottle reads the throttle for all reassignments from the metadata.
type moveThrottle struct {
	configs *configs
	live    func(node int32) bool
	// latest saves a search of all partitions for each append.
	latest atomic.Pointer[rateInImage]
}

type rateInImage struct {
	image *metadata.Image
	rate  int64
}

func (m *moveThrottle) rate() int64 {
	img := m.configs.source.Image()
	if latest := m.latest.Load(); latest != nil && latest.image == img {
		return latest.rate
	}

	rate := controller.ReassignmentRate(img, layers(m.configs.cfg, m.configs.static, img))
	m.latest.Store(&rateInImage{img, rate})
	return rate
}

// applies implements throttle.Replication.Moves.
func (m *moveThrottle) applies(topic string, partition, node int32) bool {
	img := m.configs.source.Image()
	t := img.Topics.At(topic)
	if t == nil || int(partition) >= len(t.Partitions) {
		return false
	}
	return m.rate() != throttle.Unlimited && controller.Throttles(t.Partitions[partition], node, m.live)
}
