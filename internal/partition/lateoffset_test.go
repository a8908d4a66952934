package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
)

// A repair has copied the batch between two damaged ones, and waits. That batch's offset then
// changes to the one behind the damage. The log is not compacted, and has no third replica.
func TestARepairCopiesNoBatchTwice(t *testing.T) {
	c := newCluster(t, 2, func(*cluster) {})
	c.elect(0, false)
	for i := range 60 {
		c.writeKeys(fmt.Sprint(i))
	}
	c.applyAndCompact()
	nd := c.nodes[1]
	before := nd.values()
	nd.crash(1, false) // forgets where reads have ended
	nd.apply()
	name, at := nd.position(4)
	c.drop = noChunks
	nd.damageAt(5)
	nd.damageAt(3)
	chunks := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			if chunks++; chunks > 1 {
				return 0
			}
		}
		return 1
	}
	c.advance(time.Minute)
	if err := nd.fs.FlipBit(name, at+7, 1); err != nil { // offset 4 becomes 6
		t.Fatal(err)
	}
	c.drop = nil
	c.advance(time.Minute)
	if got := nd.values()[6]; got != before[6] {
		t.Fatalf("offset 6 holds %q", got)
	}
	nd.wantRepaired(before)
}

// A repair keeps asking, and meanwhile an offset changes in its source's compacted file.
func TestASourceConfirmsOffsetsAgainWhileARepairWaits(t *testing.T) {
	c := threeCompacted(t)
	c.writeLasting(2)
	c.writeKeys("moved")
	for range 4 {
		c.writeKeys("k")
	}
	c.writeLasting(40)
	c.applyAndCompact(c.nodes...)
	nd, source := c.nodes[2], c.nodes[0]
	before := nd.values()
	c.nodes[1].down(1, false)
	name, at := source.position(6)
	c.drop = noChunks
	nd.damageAt(6)
	c.settle()
	if err := source.fs.FlipBit(name, at+7, 0); err != nil { // offset 6 becomes 7
		t.Fatal(err)
	}
	c.advance(10 * time.Minute)
	c.drop = nil
	nd.wantRepaired(before)
}
