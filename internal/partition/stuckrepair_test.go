package partition

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Two replicas have lost the same record, and each has lost another one that the other still holds.
// The record that no replica has must not keep the others from being repaired: the next bad block
// would cost their last copy.
func TestARecordThatIsLostEverywhereHoldsUpNoOtherRepair(t *testing.T) {
	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprintf("both=%v", both), func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			for i := range 200 {
				c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
			}
			c.nodes[1].apply()
			c.flushAll()
			c.drop = nothing // until all damage is there
			if both {
				c.nodes[0].damageAt(5)
				c.nodes[1].damageAt(5)
			}
			c.nodes[0].damageAt(100)
			c.nodes[1].damageAt(150)
			c.drop = nil
			c.advance(10 * time.Minute)
			for _, nd := range c.nodes {
				for _, d := range nd.p.Damage() {
					if d.From != 5 {
						t.Errorf("node %d still lacks [%d, %d), which the other replica has", nd.id, d.From, d.To)
					}
				}
			}
		})
	}
}

// The same holds for an earlier file that gets damaged while the repair waits for the lost record.
func TestARecordThatIsLostEverywhereHoldsUpNoRepairOfAnEarlierFile(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	for i := range 200 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.nodes[1].apply()
	c.flushAll()
	c.drop = nothing // until all damage is there
	const lost = 150
	for _, nd := range c.nodes {
		nd.damageAt(lost)
	}
	c.drop = nil
	c.advance(time.Minute)
	c.nodes[0].damageAt(5)
	c.nodes[1].damageAt(100)
	c.advance(10 * time.Minute)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) != 1 || d[0].From != lost {
			t.Errorf("node %d should lack only offset %d: %+v", nd.id, lost, d)
		}
	}
}

// Two files each have a record that is damaged on all replicas, so the repair copies both files
// again at each attempt. A file may have a thousand chunks: the repair must not keep the disk busy.
func TestRepeatedAttemptsAtSeveralFilesCopyAtABoundedRate(t *testing.T) {
	const chunk = 200 // one batch
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.limits.DeltaChunkBytes = 400*chunk, chunk
	})
	c.elect(0, false)
	for i := range 1000 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.nodes[1].apply()
	c.flushAll()
	c.drop = nothing // until all damage is there
	nd := c.nodes[0]
	bases := nd.p.current().Bases(0, 1<<40)
	for _, nd := range c.nodes {
		nd.damageAt(bases[1] - 10)
		nd.damageAt(bases[2] - 10)
	}
	c.drop = nil
	before := nd.fs.Stats().BytesWritten
	c.advance(10 * time.Minute)
	if rate := (nd.fs.Stats().BytesWritten - before) / chunk / 600; rate == 0 || rate > 20 {
		t.Errorf("%d chunks a second were written, want 1 to 20", rate)
	}
}

// The only replica is damaged in two files, and the operator restores the second one from a backup,
// as docs/damage.md says. Its records must be served again, and the other damage must stay known.
func TestARestoredFileIsServedAgain(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: compacted} })
		c.elect(0, false)
		nd := c.nodes[0]
		for i := range 200 {
			c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
		}
		c.advance(10 * time.Second)
		if compacted {
			nd.clean()
		}
		name, _ := nd.position(151)
		backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		nd.damageAt(5)
		nd.damageAt(151)
		c.advance(10 * time.Second)
		nd.down(1, true)
		if err := vfs.WriteFileAtomic(nd.fs, name, backup); err != nil {
			t.Fatal(err)
		}
		nd.open()
		c.elect(0, false)
		c.advance(2 * time.Minute)
		if d := nd.p.Damage(); len(d) != 1 || d[0].To > 10 {
			t.Errorf("compacted: %v: %+v", compacted, d)
		}
	}
}

// Both replicas have lost the same record, and the operator restores the file of one of them. That
// replica must serve the record again, and the other one must fetch it.
func TestARestoredFileRepairsTheOtherReplica(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	for i := range 60 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.nodes[1].apply()
	c.flushAll()
	nd := c.nodes[0]
	name, _ := nd.position(5)
	backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	nd.damageAt(5)
	c.nodes[1].damageAt(5)
	c.advance(10 * time.Second)
	nd.restore(name, backup)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: %+v", nd.id, d)
		}
	}
}

// restore replaces a file while the node is stopped, and lets the node lead again.
func (nd *node) restore(name string, content []byte) {
	nd.down(1, true)
	if err := vfs.WriteFileAtomic(nd.fs, name, content); err != nil {
		nd.c.t.Fatal(err)
	}
	nd.open()
	nd.c.elect(nd.id, false)
	nd.c.advance(2 * time.Minute)
}

// The operator restores a file from a backup that is older than the last compaction. That pass has
// joined later segments with the file. Their records must not pass for compacted.
func TestARestoredFileFromBeforeACompactionIsDamage(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 200 {
		key := "often"
		if i%20 == 0 {
			key = fmt.Sprint(i)
		}
		c.write(key, fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	name, _ := nd.position(0)
	backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		nd.clean()
		c.advance(10 * time.Second)
	}
	if joined, _ := nd.position(60); joined != name {
		t.Fatalf("offset 60 is in %s", joined)
	}
	nd.damageAt(0)
	nd.restore(name, backup)
	nd.scrub()
	for _, at := range []int64{1, 60} { // a record that was replaced, and one that the backup lacks
		res, err := nd.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		if !errors.Is(err, ErrDamaged) {
			h, _ := record.ParseHeader(res.Records)
			t.Errorf("a fetch at %d gets offset %d, %v", at, h.BaseOffset, err)
		}
	}
}

// The operator trims the only replica past its damage, as docs/damage.md says. The records behind
// the damaged batch must stay readable, and the next compaction must work.
func TestTrimmedDamageCostsNothingMore(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 100 {
		c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	nd.damageAt(6)
	c.advance(10 * time.Second)
	nd.startsAt(7)
	c.advance(2 * time.Minute)
	want := nd.values()
	if got := nd.unreadable(); len(got) > 0 || nd.unfit {
		t.Fatalf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
	nd.crash(1, false)
	c.elect(0, false)
	nd.scrub()
	if got := nd.values(); !maps.Equal(got, want) {
		t.Errorf("%d of %d records are left", len(got), len(want))
	}
	if nd.clean().Records == 0 {
		t.Error("compaction has removed nothing")
	}
}

// The only replica is damaged in two files. A lookup by time meets the second place, and can only
// name the file. The sound batch at the beginning of that file must become readable again.
func TestASoundBatchBetweenTwoLostOnesStaysReadable(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd, begin := c.nodes[0], c.clk.Now().UnixMilli()
	for i := range int64(100) {
		c.send(batchSpec{records: 1, ts: begin + i, value: fmt.Sprintf("%0100d", i)})
		c.flow()
	}
	c.flushAll()
	nd.damageAt(5)
	nd.damageAt(60)
	c.advance(2 * time.Minute)
	if _, _, _, err := nd.p.findTime(t.Context(), begin+60, false); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the lookup returns %v", err)
	}
	c.advance(2 * time.Minute)
	if got := nd.unreadable(); len(got) != 2 {
		t.Errorf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
}

// No replica can read a batch for a while, and then one of them can again. The damage must be
// forgotten without a restart, although the repair has looked for it in vain before.
func TestDamageThatIsGoneIsForgotten(t *testing.T) {
	for replicas := 1; replicas <= 2; replicas++ {
		c := overwritten(t, replicas)
		name, at := c.nodes[0].position(5)
		c.drop = nothing // until all damage is there
		for _, nd := range c.nodes {
			nd.damageAt(5)
		}
		c.drop = nil
		c.advance(3 * time.Minute)
		if err := c.nodes[0].fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
			t.Fatal(err)
		}
		c.advance(3 * time.Minute)
		for _, nd := range c.nodes {
			if d := nd.p.Damage(); len(d) > 0 || nd.unfit {
				t.Errorf("node %d of %d: %+v", nd.id, replicas, d)
			}
		}
	}
}

// Two replicas have different damaged headers in the same large compacted files, so that their
// repairs pause for minutes. A request during a pause must not put the whole file in doubt again:
// each replica would refuse every attempt of the other.
func TestRepairsThatPauseInTurnEnd(t *testing.T) { repairLargeFiles(t, 2, 37*time.Second) }

// Each replica doubts the file that the other one rebuilds, and a third one is down. The doubt must
// not last while each chunk waits for the third replica.
func TestASlowRebuildHoldsUpNoInspection(t *testing.T) { repairLargeFiles(t, 3, 13*time.Second) }

// repairLargeFiles damages a header in each file of two replicas, some time apart, and waits for
// the repairs. Further replicas are down.
func repairLargeFiles(t *testing.T, replicas int, apart time.Duration) {
	c := newCluster(t, replicas, func(c *cluster) {
		c.cfg.Compaction = Compaction{Enabled: true}
		c.cfg.Segment.SegmentBytes, c.limits.DeltaChunkBytes = 175_000, 200 // a thousand chunks, as by default
	})
	c.elect(0, false)
	c.writeKeys("k")
	c.writeKeys("k")
	for i := range 3500 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.applyAndCompact(c.nodes...)
	c.advance(time.Minute)
	live := c.leader.values()
	for _, nd := range c.nodes[2:] {
		nd.down(1, true)
	}
	c.drop = nothing // until all damage is there
	for _, nd := range c.nodes[:2] {
		for _, end := range nd.p.current().Bases(1, 1<<40) {
			nd.zeroAt(end-10-10*int64(nd.id), 60)
		}
		c.advance(apart)
	}
	c.drop = nil
	c.advance(15 * time.Minute)
	for _, nd := range c.nodes[:2] {
		nd.wantRepaired(live)
	}
}

// An only voter leads while the target of its move is down. It must serve a restored file although
// no other member answers.
func TestASilentMemberHoldsUpNoRestore(t *testing.T) {
	c := overwritten(t, 2)
	nd := c.nodes[0]
	c.nodes[1].down(1, true)
	name, _ := nd.position(5)
	backup := nd.backUp(name)
	nd.damageAt(5)
	c.advance(time.Minute)
	nd.restore(name, backup)
	if got := nd.unreadable(); len(got) > 0 || nd.unfit {
		t.Errorf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
}
