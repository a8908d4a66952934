package partition

import (
	"testing"
	"time"
)

// A follower loses power right after a snapshot's mark. That may leave its recovery point in an
// earlier leader epoch, below the snapshot's log start. The batches between the two are still in
// its first file, and must not be compared with that earlier epoch.
func TestAPowerCutAfterASnapshotLeavesNoDamageBelowTheLogStart(t *testing.T) {
	for seed := range uint64(8) {
		c := newCluster(t, 2, func(c *cluster) {
			c.cfg.Segment.SegmentBytes = 2 << 10
			c.cfg.Compaction = Compaction{Enabled: true, MinDirtyRatio: 0.1}
		})
		f := c.nodes[1]
		c.elect(0, true)
		c.fill(2)
		snap, r := c.stage(1, 0) // a delta makes the recovery point durable
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		c.elect(0, true)
		c.fill(4)
		f.apply()
		c.flushAll()
		c.leader.p.submit(&commandProposal{p: c.leader.p, kind: commandLogStart, arg: 12})
		c.propose(false)
		c.commit()
		c.leader.apply()
		snap, r = c.stage(1, 0)
		c.fetched(r)
		f.mark(snap)
		f.crash(seed, false)
		c.fill(20)
		f.apply()
		c.advance(10 * time.Second)
		if _, err := f.tryCleanAlone(); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}
