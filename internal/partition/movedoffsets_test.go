package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
)

// Two offsets have moved into gaps, behind a batch with damaged records. The other replica has
// damage in one of the moved batches. It must not take that batch's offsets for a gap.
func TestADamagedBatchDoesNotHideMovedOffsets(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	c.writeLasting(2)
	for range 2 { // batches at 9 and 15, each behind a gap
		c.writeKeys("a", "b", "c")
		c.writeLasting(1)
	}
	c.writeKeys("a", "b", "c")
	c.writeLasting(60)
	other, moved := c.nodes[0], c.nodes[1]
	c.applyAndCompact(moved)
	want := other.values()[15]
	name, first := moved.position(9)
	_, second := moved.position(15)
	for _, flip := range [][2]int64{{first + 7, 0}, {second + 7, 0}, {second + 7, 1}, {record.BatchOverhead + 3, 0}} {
		if err := moved.fs.FlipBit(name, flip[0], uint(flip[1])); err != nil {
			t.Fatal(err)
		}
	}
	moved.scrub()
	other.damageAt(15)
	c.advance(2 * time.Minute)
	for _, nd := range c.nodes {
		if len(nd.p.Damage()) == 0 && nd.values()[15] != want {
			t.Errorf("node %d has lost offset 15, and reports no damage", nd.id)
		}
	}
}
