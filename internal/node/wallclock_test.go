package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// A node with a wrong clock leads nothing while others can, and joins no cluster. Once its clock is
// set it does both.
func TestWrongClock(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	clocks := []*movedClock{{}, {}, {}}
	nodes := newTestCluster(t, 3)
	for i, n := range nodes {
		n.clock = clocks[i]
	}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 6, 3, "t")
	eventually(t, func() error { return allLed(nodes, "t") })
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
	clocks[2].move(3 * time.Hour)
	third.balancer.CompareClock(t.Context())
	eventually(t, func() error {
		if n := led(); n > 0 {
			return fmt.Errorf("node 3 leads %d Raft groups with a clock that is three hours ahead", n)
		}
		return nil
	})
	clocks[2].move(-3 * time.Hour)
	third.balancer.CompareClock(t.Context())
	eventually(t, func() error {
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
	clk := &movedClock{}
	clk.move(48 * time.Hour)
	late.clock = clk
	if err := late.open(); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() error {
		if err := late.readiness(); err == nil || !strings.Contains(err.Error(), "ahead of those of the others: set it") {
			return fmt.Errorf("node 4 waits for: %v", err)
		}
		return nil
	})
	if nodes[0].image().Nodes[4] != nil {
		t.Error("node 4 has joined with a clock that is two days ahead")
	}
	clk.move(-48 * time.Hour)
	late.awaitReady()
}
