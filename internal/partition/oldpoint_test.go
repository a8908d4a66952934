package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// loseUnsynced cuts the power so that the recovery point is as old as it can be, and starts again.
func (nd *node) loseUnsynced() {
	nd.down(0, true)
	nd.fs.CrashWith(vfs.LoseUnsynced())
	nd.open()
}

// Compaction and the scrubber stop at the recovery point. A follower of an idle partition applies
// no entry whose flush would move that point.
func TestAnIdleFollowerGetsPastAnOldRecoveryPoint(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	f := c.nodes[1]
	c.writeKeys("first")
	c.advance(10 * time.Second)
	c.deleteKey("gone")
	f.loseUnsynced()
	for range 3 {
		c.cleanedByAll()
	}
	if f.has("gone=old") || c.leader.has("gone=") {
		t.Errorf("the follower has the deleted record: %v, the leader its tombstone: %v", f.has("gone=old"), c.leader.has("gone="))
	}
	f.damageAt(f.p.HighWatermark() - 1) // fails unless the scrubber finds it
}
