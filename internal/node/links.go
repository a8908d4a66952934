package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/service/link/dial"
)

func newLinks(c *Core) *link.Service {
	return link.New(tuned(c.tune.Links, link.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Partitions: c.partitions, Controller: c.controller, Groups: c.coordinator,
		Image: c.metadata.Image, Leader: c.view.Leader, Live: c.view.LiveNodes, Peers: c.env.Peers,
		HasBucket:   c.cfg.Remote.URL != "",
		Policy:      func() *auth.Policy { return c.broker.Guard().Policy() },
		Coordinator: func(ctx context.Context, id string) (int32, error) { return c.broker.GroupCoordinator(ctx, id) },
		Dial: func(ctx context.Context, name, addr string) (link.Conn, error) {
			return dial.Open(systemDeadline{ctx, c.env.Clock.Now}, c.cfg.LinksDir, name, addr)
		},
	}))
}

// systemDeadline converts a context's deadline from the node's trusted clock to the system clock, which package
// net uses for all deadlines.
type systemDeadline struct {
	context.Context
	now func() time.Time
}

// Deadline implements context.Context.
func (c systemDeadline) Deadline() (time.Time, bool) {
	at, ok := c.Context.Deadline()
	if !ok {
		return at, false
	}
	return time.Now().Add(at.Sub(c.now())), true
}

// registerLinks registers the metrics of each link.
func (c *Core) registerLinks(reg prometheus.Registerer) {
	var last cachedValue[[]link.Metrics]
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, f := range last.get(c.env.Clock, time.Second, c.Links.Metrics) {
			emit([]string{f.Link}, float64(f.LagMs)/1000, float64(f.Lag), float64(f.Missed), float64(f.Failed), float64(f.Problems), float64(f.Bytes))
		}
	}}
	l.add(prometheus.GaugeValue, "link_lag_seconds", "Highest replication lag among the mirror partitions that this node "+
		"leads: the age of the last source end offset reached. It grows while the source is unreachable.", "link")
	l.add(prometheus.GaugeValue, "link_lag_offsets", "Known replication lag of the mirror partitions that this node leads, in offsets.", "link")
	l.add(prometheus.GaugeValue, "link_missed_offsets",
		"Offsets that the source deleted before they were replicated, in the mirror partitions that this node leads.", "link")
	l.add(prometheus.GaugeValue, "link_failed_partitions", "Permanently failed mirror partitions that this node leads.", "link")
	l.add(prometheus.GaugeValue, "link_problems", "Problems with replicating topics, groups and ACLs, or with writes to "+
		"the source after a promotion. Only the controller reports them.", "link")
	l.add(prometheus.CounterValue, "link_fetched_bytes_total", "Bytes of record batches that this node has fetched from the source.", "link")
	reg.MustRegister(l)
}
