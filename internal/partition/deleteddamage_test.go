package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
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

// An only replica's first file is lost. The backup's first batch is damaged, but has been deleted.
func TestABackupWithDeletedDamageIsRestored(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.writeLasting(60)
	nd := c.leader
	nd.startsAt(6)
	c.advance(10 * time.Second)
	records := nd.values()
	name, backup := nd.firstFile()
	backup[record.BatchOverhead+3] ^= 8
	if err := nd.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	nd.crash(1, true)
	c.elect(0, false)
	if c.advance(time.Minute); !nd.unfit {
		t.Fatal("the loss was not noticed")
	}
	nd.restore(name, backup)
	nd.wantReadable(records)
}
