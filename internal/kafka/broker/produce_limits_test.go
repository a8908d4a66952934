package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// watchedFleet has two nodes with a simulated clock, and a partition t-0 that node 1 leads.
type watchedFleet struct {
	*fleet
	clk        *clock.Sim
	monitorClk *clock.Sim // advances with clk, whose timers are then only those of the request
	req        *kmsg.ProduceRequest
}

func newWatchedFleet(t *testing.T) watchedFleet {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	monitorClk := clock.NewSim(clk.Now())
	f := newFleet(t, 2, func(_ int32, c *Config) {
		c.Clock = clk
		c.Waits = waits.NewMonitor(monitorClk)
	})

	req := produceReq(f.topic("t", 1, 1), 0, batch(t, "a", 1), -1)
	return watchedFleet{fleet: f, clk: clk, monitorClk: monitorClk, req: req}
}

// produce sends the request to a node, and returns its error code. The clock advances only while the request waits.
func (f watchedFleet) produce(t *testing.T, node int32) int16 {
	c := f.nodes[node].dial(t, "one")
	code := make(chan int16, 1)
	go func() { code <- firstProduced(ask[*kmsg.ProduceResponse](c, 9, f.req)).ErrorCode }()

	poll.Every(time.Millisecond).For(time.Minute).Until(t, "the response arrives", func() bool {
		if f.clk.Pending() > 0 {
			f.monitorClk.Advance(50 * time.Millisecond)
			f.clk.Advance(50 * time.Millisecond)
		}
		return len(code) > 0
	})
	return <-code
}

func (f watchedFleet) totals(node int32) waits.Counts {
	return f.nodes[node].b.cfg.Waits.Queue(waits.PartitionWrites).Status().Totals
}

func TestARequestAtAFullBacklogCountsOnce(t *testing.T) {
	cases := []struct {
		name          string
		rejections    int // by the partition
		timeoutMillis int32
		code          int16
		want          waits.Counts
	}{
		{"rejected until its timeout", 1000, 900, kerr.NotEnoughReplicas.Code, waits.Counts{Rejections: 1}},
		{"written at the second attempt", 1, 20_000, 0, waits.Counts{}},
		{"written after more than a second", 15, 20_000, 0, waits.Counts{Waits: 1}},
	}

	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			f := newWatchedFleet(t)
			f.req.TimeoutMillis = c.timeoutMillis
			f.part("t", 0).fail = func(attempt int) error {
				if attempt <= c.rejections {
					return multiraft.ErrOverloaded
				}
				return nil
			}

			if code := f.produce(t, 1); code != c.code || f.totals(1) != c.want {
				t.Errorf("error %d and %+v, want %d and %+v", code, f.totals(1), c.code, c.want)
			}
		})
	}
}

func TestAShortTimeoutAtTheWindowCountsAsARejection(t *testing.T) {
	for name, node := range map[string]int32{"local": 1, "forwarded": 2} {
		t.Run(name, func(t *testing.T) {
			f := newWatchedFleet(t)
			f.req.TimeoutMillis = 100

			const full = 1 << 30
			raftGroup := f.part("t", 0).group
			local, _ := f.nodes[1].b.env.Partitions.Replica(raftGroup)
			local.Backlog().Reenter(full)
			f.nodes[2].b.produce.Limits.InFlight.Add(raftGroup, full)

			code := f.produce(t, node)
			if code != kerr.RequestTimedOut.Code || f.totals(node).Rejections != 1 {
				t.Errorf("error %d and %+v", code, f.totals(node))
			}
		})
	}
}
