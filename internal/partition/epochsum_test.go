package partition

import (
	"fmt"
	"testing"
	"time"
)

// withRaisedEpochInSum returns a cluster whose last node has counted a raised epoch in the sum of
// its first file. The second node is down.
func withRaisedEpochInSum(t *testing.T) (*cluster, *node) {
	c := withReplicas(t, 3, 3)
	c.flushAll()
	nd := c.nodes[2]
	nd.changeEpoch(nd.position(nd.p.current().Bases(1, 160)[0] - 4))
	c.nodes[1].down(1, true)
	return c, nd
}

// Only the corrected epoch changes the file's sum, so the repair needs no second source.
func TestOneSourceCorrectsAnEpochThatIsInTheSum(t *testing.T) {
	for restart := time.Duration(0); restart < 20*time.Second; restart += 3 * time.Second {
		t.Run(fmt.Sprint(restart), func(t *testing.T) {
			c, nd := withRaisedEpochInSum(t)
			nd.scrub()
			if restart > 0 {
				c.advance(restart)
				nd.crash(1, false)
				nd.apply()
				nd.scrub()
			}
			c.advance(5 * time.Minute)
			nd.wantRepaired(c.leader.values())
		})
	}
}

// The source that corrects the epoch has wrong records at other damage in the same file.
func TestACorrectedEpochDoesNotLetWrongRecordsSpread(t *testing.T) {
	c, nd := withRaisedEpochInSum(t)
	want := c.leader.values()
	c.leader.recut(8, 12, 4, 4)
	nd.scrub() // gives the file its sum
	nd.damageAt(8)
	c.advance(5 * time.Minute)
	c.nodes[1].open()
	c.nodes[1].apply()
	c.wantOutvoted(want)
}
