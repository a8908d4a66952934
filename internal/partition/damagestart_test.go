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

// A flush that becomes due before the registration can't write a checkpoint. The partition stays
// dirty, so later entries do not ask for another flush.
func TestAFlushThatBecomesDueDuringTheStart(t *testing.T) {
	c := newCluster(t, 1, nil)
	nd := c.nodes[0]
	c.registering = func(nd *node, p *Partition) {
		nd.m.markDirty(p, 0) // as maintenance and the scrubber do
		c.advance(10 * time.Second)
	}
	nd.crash(1, true)
	c.elect(0, false)
	c.fill(5)
	c.advance(2 * time.Minute)
	if nd.cp.Index != nd.applied {
		t.Fatalf("the checkpoint is at %d of %d", nd.cp.Index, nd.applied)
	}
}

func TestADirectoryThatIsLostDuringTheStart(t *testing.T) {
	c := newCluster(t, 3, nil)
	nd := c.nodes[1]
	c.registering = func(nd *node, p *Partition) {
		nd.p = p
		nd.lose("")
		nd.scrub()
	}
	nd.crash(1, true)
	if !nd.fenced {
		t.Fatal("Raft has not fenced the replica")
	}
}
