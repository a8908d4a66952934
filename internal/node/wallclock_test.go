package node

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// settableClock is the system's clock, with a wall time that can jump.
type settableClock struct {
	clock.System
	skew atomic.Int64
}

func (c *settableClock) Now() time.Time {
	return clock.ShiftWall(time.Now(), time.Duration(c.skew.Load()))
}
func (c *settableClock) jump(by time.Duration) { c.skew.Add(int64(by)) }

// A node with a wrong clock leads nothing while others can, and joins no cluster. Once its clock is
// set it does both.
func TestWrongClock(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	clocks := []*settableClock{{}, {}, {}}
	nodes := newTestCluster(t, 3)
	for i, n := range nodes {
		n.clock = clocks[i]
	}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 6, 3, "t")
	poll.NoError(t, bound, func() error { return allLed(nodes, "t") })
	third := nodes[2].core.Load()
	led := func() (n int) {
		for _, r := range third.raft.Replicas() {
			if r.Status().Ready {
				n++
			}
		}
		return n
	}
	if led() == 0 {
		t.Fatal("node 3 leads nothing at first")
	}
	clocks[2].jump(3 * time.Hour)
	poll.NoError(t, bound, func() error {
		if n := led(); n > 0 {
			return fmt.Errorf("node 3 leads %d Raft groups with a clock that is three hours ahead", n)
		}
		return nil
	})
	clocks[2].jump(-3 * time.Hour)
	poll.NoError(t, bound, func() error {
		for _, r := range nodes[0].core.Load().raft.Replicas() {
			r.TransferLeadership(3)
		}
		if led() == 0 {
			return errors.New("node 3 takes no leadership although its clock is right again")
		}
		return nil
	})

	late := newTestNode(t, 4, func(c *config.Node) {
		c.Peers = append(config.Peers{}, nodes[0].cfg.Peers...)
		c.Peers = append(c.Peers, freePeers(t, 1)...)
		c.Peers[3].ID, c.RaftAddr = 4, c.Peers[3].Addr
	})
	clk := &settableClock{}
	clk.jump(48 * time.Hour)
	late.clock = clk
	if err := late.open(); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		if err := late.readiness(); err == nil || !strings.Contains(err.Error(), "ahead of those of the others: set it") {
			return fmt.Errorf("node 4 waits for: %v", err)
		}
		return nil
	})
	if nodes[0].image().Nodes[4] != nil {
		t.Error("node 4 has joined with a clock that is two days ahead")
	}
	clk.jump(-48 * time.Hour)
	late.awaitReady()
}

// The node with the wrong clock has the topics' only replicas, so it keeps leading them.
func TestAWrongClockStampsNothing(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3, func(c *config.Node) { c.HTTP.Addr = "127.0.0.1:0" })
	for _, n := range nodes {
		n.clock = &settableClock{}
	}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 1, 1, "t")
	wrong := leaderOf(t, nodes, "t", 0)
	wrong.clock.(*settableClock).jump(-30 * 24 * time.Hour)
	post := func() {
		t.Helper()
		// A node that has just started counts as network-partitioned until its next probe, and does not wait for a leader.
		poll.Until(t, bound, "the record is written", func() bool {
			resp, err := http.Post("http://"+wrong.HTTPAddr()+"/topics/t/records", "text/plain", strings.NewReader("by HTTP"))
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()

			if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusServiceUnavailable {
				t.Fatal(resp)
			}
			return resp.StatusCode == http.StatusOK
		})
	}
	produce(t, c, "t", 0, "with the client's time")
	post()
	alter(t, nodes, "t", set("message.timestamp.type", "LogAppendTime"))
	post()
	wrong.stop()
	wrong.start()
	post()

	reader := client(t, nodes, kgo.ConsumeTopics("t"))
	for read := 0; read < 4; {
		fetches := reader.PollFetches(testContext(t))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		for _, r := range fetches.Records() {
			read++
			if time.Since(r.Timestamp).Abs() > time.Hour {
				t.Errorf("record %d has the timestamp %v", r.Offset, r.Timestamp)
			}
		}
	}
}
