package partition

import (
	"testing"
	"time"
)

// A wrong source contradicts the epoch, and is removed while the repair waits for the other one.
// Its answer must not count as that of the only source.
func TestARemovedSourceDoesNotOutvoteAnEpoch(t *testing.T) {
	c := withSecondTerm(t)
	want, wrong, absent := c.leader.values(), c.nodes[1], c.nodes[2]
	wrong.recut(8, 24, 4, 4)
	absent.down(1, true)
	c.leader.damageAt(16)
	c.advance(time.Second)
	c.removed = wrong
	for range 30 {
		c.advance(time.Second)
		if d := c.leader.p.Damage(); len(d) != 1 || d[0].From != 16 || d[0].To != 20 {
			t.Fatalf("want damage in [16, 20), got %+v", d)
		}
	}
	absent.open()
	absent.apply()
	c.leader.wantRepaired(want)
}
