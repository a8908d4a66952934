package partition

import (
	"fmt"
	"maps"
	"slices"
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

// An only replica's log starts in a gap, and its first batch is damaged. The disk returns wrong
// bytes once, to the copy of the batch behind the gap, which lists an offset of the gap as damaged.
func TestARepairOfDeletedDamageSurvivesOneBadRead(t *testing.T) {
	x := trimCase{nodes: 1, compacted: true, start: 5}
	c, batches := x.write(t)
	nd := c.leader
	nd.startsAt(x.start)
	c.leap(10 * time.Second)
	records := nd.values()
	flip := func(b placedBatch) {
		if err := nd.fs.FlipBit(b.file, b.at+int64(b.Size())-1, 3); err != nil {
			t.Fatal(err)
		}
	}
	behind := batches[slices.IndexFunc(batches, func(b placedBatch) bool { return b.LastOffset() >= x.start })]
	if behind.BaseOffset <= x.start {
		t.Fatal("the log starts in no gap")
	}
	flip(batches[0])
	nd.scrub()
	flip(behind)
	for steps := 0; len(nd.p.Damage()) < 2; steps++ {
		if c.step(); steps > 50 {
			t.Fatalf("the copy lists nothing: %+v", nd.p.Damage())
		}
	}
	flip(behind)
	nd.wantReadable(records)
}
