package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
)

// withDeletedDamage returns the leader of replicas that all have a damaged header below the log
// start, and its records. The header hides an abort marker from consumers of committed records.
// The offsets 4 to 21 lie in batches of three. With compacted, those from 7 to 9 are a gap.
func withDeletedDamage(t *testing.T, nodes int, start int64, compacted bool) (*node, map[int64]string) {
	x := &coordinator{number: 1}
	c := newCluster(t, nodes, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	c.writeKeys("first")
	c.writeLasting(2)
	c.writeKeys("a", "b", "c")
	c.writeKeys("a", "b", "c")
	c.writeLasting(3)
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	if c.applyAndCompact(); compacted {
		c.writeLasting(30)
		c.applyAndCompact(c.nodes...)
	}
	name, at := c.leader.position(1)
	c.leader.startsAt(start)
	c.advance(10 * time.Second)
	records := c.leader.values()
	for _, nd := range c.nodes {
		if err := nd.fs.FlipBit(name, at+10, 3); err != nil { // the batch's length
			t.Fatal(err)
		}
		_ = nd.fs.Remove(name[:len(name)-len("log")] + "txnindex") // an active file has none
		nd.crash(1, true)
	}
	c.elect(0, false)
	return c.leader, records
}

func (nd *node) wantReadable(records map[int64]string) {
	t := nd.c.t
	t.Helper()
	for range 3 {
		_ = nd.fetchCommitted(nd.p.LogStart())
		nd.c.advance(2 * time.Minute)
	}
	if err := nd.fetchCommitted(nd.p.LogStart()); err != nil || nd.unfit {
		t.Fatalf("%v, damage: %+v", err, nd.p.Damage())
	}
	if got := nd.values(); !maps.Equal(got, records) {
		t.Fatalf("%d of %d records are left", len(got), len(records))
	}
}

// Two consumers report the damage at their own offsets, where the records are sound.
func TestDeletedDamageThatTwoConsumersMeetIsRepaired(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, compacted := range []bool{false, true} {
			for _, second := range []int64{6, 8, 13, 14} {
				t.Run(fmt.Sprint(nodes, compacted, second), func(t *testing.T) {
					leader, records := withDeletedDamage(t, nodes, 4, compacted)
					for _, nd := range leader.c.nodes {
						if nd.fetchCommitted(4) == nil || nd.fetchCommitted(second) == nil {
							t.Fatal("a consumer met no damage")
						}
					}
					leader.wantReadable(records)
				})
			}
		}
	}
}

// An only replica is killed after each step of the repair, also between the new file and the mark.
// The log starts at a batch, within one, or in a gap.
func TestARepairOfDeletedDamageSurvivesAKill(t *testing.T) {
	for _, start := range []int64{4, 5, 8} {
		for steps, more := 0, true; more; steps++ {
			t.Run(fmt.Sprint(start, steps), func(t *testing.T) {
				more = false
				nd, records := withDeletedDamage(t, 1, start, start == 8)
				if nd.fetchCommitted(start) == nil {
					t.Fatal("the consumer met no damage")
				}
				for range steps {
					nd.m.Step()
				}
				more = len(nd.p.Damage()) > 0 && steps < 50
				nd.crash(1, true)
				nd.c.elect(0, false)
				nd.wantReadable(records)
			})
		}
	}
}

// A repair's copy lists only the first offset of a batch that it can't read. The operator restores
// the file before an inspection has listed the others.
func TestARestoreEndsDamageThatEndsWithinABatch(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.writeLasting(5)
	nd := c.leader
	records := nd.values()
	nd.p.health.Report(integrity.Damage{From: 3, To: 4, Reason: "found while the segment was copied"})
	nd.wantReadable(records)
}
