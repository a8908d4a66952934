package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
)

// A repair makes the end of a quiet log dirty again, far below min.cleanable.dirty.ratio. All
// replicas must remove their tombstones all the same, also if that takes several passes.
func TestTombstonesOfAQuietLogExpireAfterARepair(t *testing.T) {
	for _, keyBytes := range []int64{1 << 16, 16 * compact.EntryBytes} {
		c := newCluster(t, 3, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.5, DeleteRetention: time.Hour}
		})
		c.elect(0, false)
		for i := range 300 {
			c.write(fmt.Sprint("stays", i), make([]byte, 100))
		}
		c.deleteKey("gone")
		for _, nd := range c.nodes {
			nd.clean()
		}
		c.nodes[1].damageAt(290)
		c.advance(10 * time.Second)
		for range 20 {
			c.leap(time.Hour)
			for _, nd := range c.nodes {
				nd.cleanIfDue(keyBytes)
			}
		}
		for _, nd := range c.nodes {
			if st, ok := nd.p.CleanState(c.clk.Now()); !ok || st.Due || nd.has("gone=") {
				t.Errorf("%d bytes for keys, node %d: %+v; the tombstone stays: %v", keyBytes, nd.id, st, nd.has("gone="))
			}
		}
	}
}

// A copy puts compacted records into the active segment. The tombstones among them must not wait
// for segment.ms, on any replica.
func TestTombstonesOfAQuietLogExpireAfterACopy(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentAge = 7 * 24 * time.Hour
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.5, DeleteRetention: time.Hour}
	})
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	c.writeStamped(now, "gone", []byte("old"))
	c.writeStamped(now, "gone", nil)
	for c.leader.p.current().SealedEnd() == 0 {
		c.writeStamped(now, "k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	c.leader.clean()
	c.nodes[2].catchUp()
	c.flow()
	for range 10 {
		c.leap(time.Hour)
		for _, nd := range c.nodes {
			nd.cleanIfDue(1 << 16)
		}
	}
	for _, nd := range c.nodes {
		if st, ok := nd.p.CleanState(c.clk.Now()); !ok || st.Due || nd.has("gone=") {
			t.Errorf("node %d: %+v; the tombstone stays: %v", nd.id, st, nd.has("gone="))
		}
	}
}

// cleanIfDue runs one pass if the cleaner would.
func (nd *node) cleanIfDue(keyBytes int64) {
	nd.c.t.Helper()
	if st, ok := nd.p.CleanState(nd.c.clk.Now()); !ok || !st.Due {
		return
	}
	pass, err := nd.p.Clean(compact.NewOffsetMap(keyBytes), nd.c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 20)
	}
	if err != nil {
		nd.c.t.Fatal(err)
	}
}
