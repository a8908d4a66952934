package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
)

// Two files with gaps are damaged, and the busy source needs half a minute to confirm its offsets
// for either. A repair that gave up would pause for longer than a confirmation lasts.
func TestARepairOutlastsASlowConfirmation(t *testing.T) {
	long.OneThread(t)
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes = 12 << 20 })
	c.elect(0, false)
	for i := range 12000 {
		c.write(fmt.Sprint(i), make([]byte, 4<<10))
	}
	c.applyAndCompact()
	source, nd := c.nodes[0], c.nodes[1]
	for _, x := range c.nodes {
		if err := x.p.current().AllowHoles(12000, 0); err != nil {
			t.Fatal(err)
		}
	}
	nd.damageAt(2800)
	nd.damageAt(8800)
	for tick := 0; len(nd.p.Damage()) > 0; tick++ {
		if tick > 7200 {
			t.Fatalf("still damaged after an hour: %+v", nd.p.Damage())
		}
		c.clk.Advance(500 * time.Millisecond)
		if tick%10 == 0 {
			source.m.Step()
		}
		for nd.m.Step() {
		}
		for len(c.net) > 0 {
			c.deliver()
		}
	}
}
