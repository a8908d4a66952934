package partition

import (
	"testing"
	"time"
)

// A start indexes the flushed batches that the index files lack, and all batches of a file that it
// cuts.
func TestAStartDoesNotIndexAChangedTime(t *testing.T) {
	const young, timesAt = 1, 27
	for name, x := range map[string]struct{ flushed, tail int }{"cut": {3000, 1}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 1<<20, 200 })
			c.elect(0, false)
			nd, now := c.nodes[0], c.clk.Now().UnixMilli()
			write := func(ages ...int64) {
				for _, age := range ages {
					c.writeStamped(now-age, "k", make([]byte, 80))
				}
			}
			write(9, 1, 8, 7, 6)
			write(make([]int64, x.flushed)...)
			c.leap(10 * time.Second)
			c.flushAll()
			write(make([]int64, x.tail)...)
			file, at := nd.position(young)
			nd.down(1, true)
			sound := nd.backUp(file)
			nd.writeInto(file, at+timesAt, make([]byte, 16))
			nd.open()
			nd.wantYoung(young, now-1)
			c.elect(0, false)
			c.flushAll()
			nd.restore(file, sound)
			if found, _, _, err := nd.p.findTime(t.Context(), now-1, false); err != nil || found != young {
				t.Errorf("in the restored file the lookup finds offset %d, %v", found, err)
			}
		})
	}
}
