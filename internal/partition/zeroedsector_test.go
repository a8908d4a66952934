package partition

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// The first sector of a compacted file is zeroed, and ends before the last byte of an offset. That
// batch keeps its CRC. At its lowered offset, it makes the lost batches look like a gap.
func TestASectorThatEndsWithinAnOffsetLosesNoRecord(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Compaction, c.cfg.Segment.SegmentBytes = Compaction{Enabled: true}, 16<<10
	})
	c.elect(0, false)
	c.writeKeys(slices.Repeat([]string{"k"}, 300)...)
	c.write("a", make([]byte, 434))
	c.writeKeys("b")
	c.writeKeys("k")
	c.writeLasting(80)
	c.applyAndCompact(c.nodes...)
	c.flushAll()
	zeroed, other := c.nodes[0], c.nodes[1]
	before := zeroed.values()
	name, at := zeroed.position(301)
	if at+7 != 512 {
		t.Fatalf("the batch begins at byte %d", at)
	}
	b := zeroed.backUp(name)
	clear(b[:512])
	zeroed.down(1, false)
	if err := vfs.WriteFileAtomic(zeroed.fs, name, b); err != nil {
		t.Fatal(err)
	}
	zeroed.open()
	c.elect(0, false)
	zeroed.scrub()
	if !slices.Contains(zeroed.unreadable(), 300) {
		t.Error("a consumer skips the lost record")
	}
	other.damageAt(320)
	for _, nd := range c.nodes {
		nd.wantRepaired(before)
	}
}
