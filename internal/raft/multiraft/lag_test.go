package multiraft

import (
	"slices"
	"testing"
)

// A leader says which followers lack records: those that are down as well, and until they have
// caught up.
func TestLeaderReportsWhoLags(t *testing.T) {
	var lagging []int32
	reports := 0
	c := newSleepers(t, func(c *cluster) {
		tune := c.tune
		c.tune = func(cfg *Config) {
			tune(cfg)
			cfg.OnLag = func(_ *Replica, nodes []int32) { lagging, reports = nodes, reports+1 }
		}
	})
	l := c.leader()
	others := c.others(l)
	c.mustPropose(l, "a")
	if c.fallAsleep(); reports != 0 {
		t.Fatalf("%d reports while everybody keeps up: %v", reports, lagging)
	}
	gone := others[0]
	c.kill(gone)
	for _, id := range c.others(gone) {
		c.nodes[id].svc.HandlePeerDown(gone)
	}
	c.tick(50)
	if reports != 0 {
		t.Fatalf("a node that is down and has everything lags: %v", lagging)
	}
	c.mustPropose(c.leader(), "b")
	c.fallAsleep()
	if !slices.Equal(lagging, []int32{gone}) {
		t.Fatalf("node %d lacks a record, and %v lag", gone, lagging)
	}
	c.restart(gone)
	if !slices.Equal(lagging, []int32{gone}) {
		t.Fatalf("node %d is back and has not caught up, and %v lag", gone, lagging)
	}
	c.connect(gone)
	c.fallAsleep()
	if len(lagging) != 0 {
		t.Fatalf("%v lag although everybody has everything", lagging)
	}
}
