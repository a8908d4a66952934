package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/timesync"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// openClock replaces the machine's clock by the trusted one, before any component is opened.
func (c *Core) openClock() {
	c.timesync = timesync.Open(timesync.Config{
		Node: c.cfg.ID(), Machine: c.env.Clock, FS: c.env.FS, Dir: c.cfg.DataDir, Peers: c.env.Peers, Logger: c.log,
		Standalone: c.cfg.RaftAddr == "",
		Nodes:      func() []int32 { return slices.Sorted(maps.Keys(c.metadata.Image().Nodes)) },
		SoleVoter:  c.soleVoter,
		Delay:      c.clockJumpDelay,
		OnWrong:    func(wrong bool) { c.balancer.WrongClock(wrong) },
	})
	c.env.Clock = c.timesync.Clock()
}

func (c *Core) clockJumpDelay() time.Duration {
	return config.Milliseconds(c.configs.number(config.ClockJumpDelay))
}

// Clock returns the node's trusted clock.
func (c *Core) Clock() clock.Clock { return c.env.Clock }

// Clock returns the node's trusted clock, or the machine's until the node belongs to a cluster.
func (n *Node) Clock() clock.Clock {
	if c := n.core.Load(); c != nil {
		return c.Clock()
	}
	return n.clock
}

// credentialTime returns the time against which certificates and tokens are checked.
func (n *Node) credentialTime() time.Time { return clock.Likely(n.Clock()) }

// soleVoter implements timesync.Config.SoleVoter.
func (c *Core) soleVoter(ctx context.Context) bool {
	r, ok := c.raft.Group(metadata.MetadataGroup)
	if !ok || !r.Status().Ready {
		return false
	}
	result := make(chan bool, 1)
	r.Configuration(func(c multiraft.Configuration, err error) {
		result <- err == nil && len(c.Voters) == 1 && len(c.Outgoing) == 0
	})
	sole, _ := clock.Recv(c.env.Clock, ctx, result)
	return sole
}

// describeClocks implements broker.Config.Clocks.
func (c *Core) describeClocks() (clocks []adminapi.Clock) {
	status := c.timesync.Status()
	for _, n := range status.Nodes {
		clocks = append(clocks, adminapi.Clock{
			Node: n.Node, SkewMillis: n.Skew.Milliseconds(), Confirmed: status.Confirmed, Wrong: n.Skew.Abs() > timesync.MaxSkew,
			PostponedMillis: n.Postponed.Milliseconds(),
		})
	}
	return clocks
}

func (c *Core) registerClock(reg prometheus.Registerer) {
	m := metrics{reg: reg, subsystem: "clock"}
	m.gauge("skew_seconds",
		"How far this machine's clock is ahead of the cluster's time, or behind it if negative. Without a majority it is the largest difference from a peer.",
		func() float64 { return c.timesync.Status().Skew().Round(time.Millisecond).Seconds() })
	m.gauge("deletion_postponed_seconds",
		"How much longer this node postpones deletion by age and offset expiry, because its clock has jumped ahead by more than a day.",
		func() float64 { return c.timesync.Status().Nodes[0].Postponed.Seconds() })
}
