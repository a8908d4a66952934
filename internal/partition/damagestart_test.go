package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
)

// The manager's workers and the scrubber may use a partition while it is being registered with
// Raft. Raft must learn of each change of its health all the same.
func TestHealthThatChangesDuringTheStart(t *testing.T) {
	start := func(t *testing.T) (*cluster, *node) {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		c.fillAll(50)
		c.advance(10 * time.Second)
		return c, c.nodes[1]
	}
	work := func(nd *node, _ *Partition) {
		for nd.m.Step() {
		}
	}
	t.Run("marked damage is gone", func(t *testing.T) {
		c, nd := start(t)
		nd.p.health.Report(integrity.Damage{From: 3, To: 4, Rough: true})
		nd.p.repairer.Step() // writes the mark
		c.registering = work
		nd.crash(1, true)
		c.advance(time.Hour)
		if nd.unfit || len(nd.p.Damage()) > 0 {
			t.Fatalf("unfit: %v, damage: %+v", nd.unfit, nd.p.Damage())
		}
	})
	t.Run("marked damage is repaired at once", func(t *testing.T) {
		c, nd := start(t)
		nd.damageAt(3)
		nd.p.repairer.Step()
		c.registering = work
		nd.crash(1, true)
		c.settle()
		if nd.unfit || len(nd.p.Damage()) > 0 {
			t.Fatalf("unfit: %v, damage: %+v", nd.unfit, nd.p.Damage())
		}
	})
	t.Run("damage is found", func(t *testing.T) {
		c, nd := start(t)
		c.registering = func(nd *node, p *Partition) {
			nd.p = p
			nd.damageAt(3)
		}
		nd.crash(1, true)
		if !nd.unfit {
			t.Fatal("a damaged replica counts as sound")
		}
	})
}
