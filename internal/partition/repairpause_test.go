package partition

import (
	"strings"
	"testing"
	"time"
)

// The active file's index is wrong, and a damaged header behind the flushed end keeps the
// inspection from rebuilding it. That error does not come from the disk.
func TestAnInspectionThatFailsWithoutADiskErrorPauses(t *testing.T) {
	const damaged = 81
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 1<<20, 100
	})
	c.elect(0, false)
	for i := range damaged + 2 {
		c.write("k", make([]byte, 100))
		if c.flow(); i == damaged-2 {
			c.advance(20 * time.Second)
		}
	}
	nd, want := c.leader, c.leader.values()
	name, at := nd.position(damaged)
	nd.flip(strings.TrimSuffix(name, ".log")+".index", 7, 1)
	nd.flip(name, at+8, 6)
	if nd.serves(damaged) {
		t.Fatal("the damaged batch was served")
	}
	for steps := 0; nd.m.Step(); steps++ {
		if steps == 100 {
			t.Fatal("the repair does not pause")
		}
	}
	nd.wantRepaired(want)
}
