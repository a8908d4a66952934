package partition

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// withMovedBatch returns a compacted cluster and its records. On one node the batch at offset 6 has
// moved into a gap, and a second changed header keeps the sum from mending that. Node 1 has applied
// nothing yet.
func withMovedBatch(t *testing.T, damaged int) (*cluster, map[int64]string) {
	c := threeCompacted(t)
	for i := range 7 {
		c.write("k", fmt.Append(nil, i))
	}
	c.writeLasting(40)
	c.nodes[2].apply()
	c.advance(10 * time.Second)
	nd := c.nodes[damaged]
	nd.clean()
	live := nd.values()
	file, first := nd.position(6)
	_, second := nd.position(19)
	if err := errors.Join(nd.fs.FlipBit(file, first+7, 2), nd.fs.FlipBit(file, second+16, 0)); err != nil {
		t.Fatal(err)
	}
	nd.scrub()
	return c, live
}

// A damaged leader asks a replica that is behind, and then hands over to the sound one. It must ask
// that one before it believes its own offsets.
func TestARepairAsksEverySourceAcrossAChangeOfLeaders(t *testing.T) {
	c, live := withMovedBatch(t, 0)
	for len(c.net) == 0 && c.leader.m.Step() {
	}
	c.elect(2, false)
	c.nodes[0].wantRepaired(live)
}
