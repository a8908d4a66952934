package node

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
	"github.com/chronik-go/chronik/internal/config"
)

// openHealth creates the monitor that detects degraded nodes, and the forwarder that abandons requests to them.
func (c *Core) openHealth() {
	c.health = health.New(health.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Peers: c.env.Peers, Live: c.view.Live,
		Nodes:      func() []int32 { return slices.Sorted(maps.Keys(c.metadata.Image().Nodes)) },
		Unused:     func(node int32) bool { return quorum.Unused(c.metadata.Image(), node) },
		Isolated:   func() bool { return quorum.Isolated(c.metadata.Image(), c.view.Live) },
		Threshold:  c.degradedThreshold,
		Usage:      c.usage,
		Stalled:    c.env.WAL.Stalled,
		CatchingUp: c.catchingUp,
		Probe: func() (processor, disk time.Duration) {
			shards, appliers := c.raft.Probe()
			return shards, max(c.env.WAL.Probe(), appliers)
		},
		OnChange: func(s *health.Status) {
			c.raft.SetNodeHealth(s.DegradedNodes(), s.Healthy, s.Faster)
			c.view.Recheck()
		},
	})
	c.leaderCalls = &health.Calls{
		Forwarder: c.env.Peers, Clock: c.env.Clock, Succeeded: c.view.Succeeded,
		Failing: func(node int32) bool { return !c.view.Live(node) || c.isDegraded(node) },
	}
}

// catchingUp is health.Config.CatchingUp.
func (c *Core) catchingUp() (busy bool, sync time.Duration) {
	busy, sync = c.env.WAL.CatchingUp()
	if c.env.UnseenSyncLatency != nil {
		sync += c.env.UnseenSyncLatency()
	}
	return busy, sync
}

func (c *Core) isDegraded(node int32) bool { return c.Health().IsDegraded(node) }

// Health returns this node's view of which nodes are degraded.
func (c *Core) Health() *health.Status { return c.health.Status() }

func (c *Core) degradedThreshold() time.Duration {
	l := layers(c.cfg, c.configs.static, c.metadata.Image())
	if !strings.EqualFold(strings.TrimSpace(l.BrokerValue(config.SickNodeDetection)), "true") {
		return 0
	}
	return config.Milliseconds(l.BrokerNumber(config.SickNodeDelay))
}

// usage returns the node's resource usage. If the OS does not count disk I/O, the bytes written to the
// write-ahead log are used instead.
func (c *Core) usage() (u health.Usage) {
	if c.env.Usage != nil {
		u = c.env.Usage()
	}
	u.DiskBytes = max(u.DiskBytes, c.env.WAL.Written())
	if c.remote != nil { // This traffic loads the node's network as that of clients does.
		u.ClientBytes += uint64(c.remote.Counters.Traffic.Load())
	}
	return u
}

// usage returns the process's CPU, disk and client traffic counters, for CoreConfig.Usage.
func (n *Node) usage() health.Usage {
	u := health.ProcessUsage()
	u.ClientBytes = n.kafka.server.Traffic()
	return u
}

// registerHealth registers the metrics for this node's latencies and for degraded nodes.
func (c *Core) registerHealth(reg prometheus.Registerer) {
	delays := &labelled{collect: func(emit func([]string, ...float64)) {
		for stage, delay := range c.Health().Delays {
			emit([]string{health.Cause(stage).String()}, delay.Seconds())
		}
	}}
	delays.add(prometheus.GaugeValue, "node_delay_seconds",
		"CPU, disk or network latency that this node reached in four of the last six seconds.", "cause")
	degraded := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, f := range c.Health().Degraded {
			peer := ""
			if f.Cause == health.BrokenLink {
				peer = strconv.Itoa(int(f.Peer))
			}
			emit([]string{strconv.Itoa(int(f.Node)), f.Cause.String(), peer}, 1, f.Delay.Seconds(), f.Others.Seconds())
		}
	}}
	labels := []string{"sick_node", "cause", "peer"}
	degraded.add(prometheus.GaugeValue, "node_sick",
		"1 for each degraded node (gray failure). The cause is processor, disk, network or link, and peer is the other "+
			"end of a broken link.", labels...)
	degraded.add(prometheus.GaugeValue, "node_sick_delay_seconds", "Latency for which a node is marked as degraded.", labels...)
	degraded.add(prometheus.GaugeValue, "node_sick_others_delay_seconds",
		"Baseline for that latency: the highest within a majority that excludes the degraded node.", labels...)
	reg.MustRegister(delays, degraded)
	metrics{reg: reg}.gauge("node_cut_off", "1 while a majority of the cluster is unreachable from this node, as in a network partition.", func() float64 {
		return truth(c.Health().CutOff)
	})
}
