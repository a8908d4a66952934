package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

// The leader has wrong records, and a follower finds damage at the same offsets before the replicas
// compare them. Its repair must not take the majority from the right records.
func TestARepairDoesNotSpreadWrongRecords(t *testing.T) {
	for name, first := range map[string]int64{"other sizes": 1, "same sizes": 4} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			for range 40 {
				c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
				c.flow()
			}
			c.flushAll()
			want := c.leader.values()
			c.leader.recut(8, 28, first, 4)
			c.nodes[2].damageAt(8)
			for _, leader := range []int{0, 1, 1} {
				c.elect(leader, false)
				c.flow()
				c.advance(10 * time.Second)
				c.leader.scrub()
				c.advance(10 * time.Second)
			}
			for _, nd := range c.nodes {
				if got := nd.values(); !maps.Equal(got, want) {
					t.Errorf("node %d has %q at offset 8, and %q at 27", nd.id, got[8], got[27])
				}
			}
		})
	}
}
