package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

// No reader meets the damaged header below the log start. It keeps the scrubber from comparing the
// file's sum and its transaction index, so the file must be written again all the same.
func TestTheScrubberHasDeletedDamageRepaired(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, compacted := range []bool{false, true} {
			t.Run(fmt.Sprint(nodes, compacted), func(t *testing.T) {
				leader, records := withDeletedDamage(t, nodes, 4, compacted)
				for _, nd := range leader.c.nodes {
					nd.scrub()
				}
				leader.c.advance(time.Minute)
				for _, nd := range leader.c.nodes {
					if err := nd.fetchCommitted(4); err != nil || nd.unfit || !maps.Equal(nd.values(), records) {
						t.Errorf("node %d: %v, damage: %+v", nd.id, err, nd.p.Damage())
					}
				}
			})
		}
	}
}
