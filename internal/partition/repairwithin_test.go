package partition

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// writeKeys commits one batch with a record for each key. Only the leader applies it.
func (c *cluster) writeKeys(keys ...string) {
	c.t.Helper()
	b := record.NewBuilder()
	for _, key := range keys {
		b.Add(1_700_000_000_000, []byte(key), make([]byte, 20))
	}
	batch, err := b.Build()
	if err != nil {
		c.t.Fatal(err)
	}
	c.leader.p.Produce(batch, nil)
	c.propose(false)
	c.commit()
	c.leader.apply()
}

// writeLasting commits n batches of three records that no later record replaces.
func (c *cluster) writeLasting(n int) {
	c.t.Helper()
	for range n {
		at := c.leader.p.EndOffset()
		c.writeKeys(fmt.Sprint(at), fmt.Sprint(at+1), fmt.Sprint(at+2))
	}
}

// applyAndCompact lets all replicas apply everything, and compacts those given.
func (c *cluster) applyAndCompact(nodes ...*node) {
	c.t.Helper()
	c.flow()
	c.advance(10 * time.Second)
	for _, nd := range nodes {
		nd.clean()
	}
}

// wantRepaired checks that the replica gets sound, and has all the records of before.
func (nd *node) wantRepaired(before map[int64]string) {
	t := nd.c.t
	t.Helper()
	nd.c.advance(5 * time.Minute)
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged after five minutes, with sound replicas beside it: %+v", d)
	}
	for range 2 {
		after := nd.values()
		maps.DeleteFunc(after, func(offset int64, _ string) bool { return before[offset] == "" })
		if nd.scrub(); !maps.Equal(after, before) || len(nd.p.Damage()) > 0 {
			t.Fatalf("%d of %d records are left; damage: %+v", len(after), len(before), nd.p.Damage())
		}
		nd.crash(1, false)
		nd.apply()
	}
}

func threeCompacted(t *testing.T) *cluster {
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Compaction = Compaction{Enabled: true}
		c.limits.DeltaChunkBytes = 64 << 10
	})
	c.elect(0, false)
	return c
}

// While a repair waits, a consumer that resumes within a sound batch meets more damage behind that
// batch. The damage is reported at the consumer's offset.
func TestARepairPassesDamageThatWasReportedWithinABatch(t *testing.T) {
	c := threeCompacted(t)
	c.writeKeys("k")
	c.writeLasting(10)
	c.writeKeys("k")
	c.writeLasting(40)
	c.applyAndCompact(c.nodes...)
	nd := c.nodes[0]
	before := nd.values()
	name, at := nd.position(19)
	c.drop = noChunks
	nd.damageAt(4)
	c.settle()
	if err := nd.fs.FlipBit(name, at+7, 1); err != nil { // offset 19 becomes 17
		t.Fatal(err)
	}
	req := ask(17)
	req.MaxBytes = 1
	if _, err := nd.p.Fetch(req); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the fetch met no damage: %v", err)
	}
	c.drop = nil
	nd.wantRepaired(before)
}

// While a repair waits, the batch behind a wide gap gets damaged, and only the repair meets it. It
// must not ask for each offset of the gap: there may be millions. That also holds if the repair
// first meets a changed offset there, which its inspection puts right.
func TestARepairFetchesDamageThatItMeetsAsOneRange(t *testing.T) {
	for i := range 4 {
		sourceCompacted, offsetFirst := i%2 == 0, i >= 2
		c := threeCompacted(t)
		c.cfg.Segment.SegmentBytes = 32 << 10
		c.writeLasting(3)
		for range 200 {
			c.writeKeys("k")
		}
		c.writeLasting(150)
		nd := c.nodes[2]
		if c.applyAndCompact(nd); sourceCompacted {
			c.applyAndCompact(c.nodes...)
		}
		before := nd.values()
		name, at := nd.position(208)
		c.drop = noChunks
		nd.damageAt(3)
		c.settle()
		flips := []int64{record.BatchOverhead + 3}
		if offsetFirst {
			flips = []int64{5, record.BatchOverhead + 3}
		}
		flip := func() {
			if err := nd.fs.FlipBit(name, at+flips[0], 3); err != nil {
				t.Fatal(err)
			}
			flips = flips[1:]
		}
		flip()
		requests := 0
		c.drop = func(env transport.Envelope) int {
			if env.Kind == transport.KindDeltaRequest {
				if requests++; len(flips) > 0 && len(nd.p.Damage()) > 1 {
					flip()
				}
			}
			return 1
		}
		if nd.wantRepaired(before); requests > 10 || len(flips) > 0 {
			t.Errorf("source compacted: %v, offset first: %v: %d requests, flips left: %v", sourceCompacted, offsetFirst, requests, flips)
		}
	}
}

// A batch with damaged records and a lowered offset overlaps the sound batch behind a wide gap.
// Reads then refuse both batches, but an inspection names only the later one.
func TestARepairCrossesAGapBeforeOverlappingBatches(t *testing.T) {
	const offset, length, crc = 7, 9, 19 // a byte of each
	for _, second := range []int64{offset, length, crc} {
		c := threeCompacted(t)
		c.cfg.Segment.SegmentBytes = 32 << 10
		c.writeLasting(3)
		for range 200 {
			c.writeKeys("k")
		}
		c.writeLasting(150)
		c.applyAndCompact(c.nodes...)
		nd := c.nodes[2]
		before := nd.values()
		_, early := nd.position(3)
		name, late := nd.position(209)
		c.drop = noChunks
		nd.damageAt(3)
		c.settle()
		for _, at := range []int64{early + second, late + offset, late + record.BatchOverhead + 3} {
			if err := nd.fs.FlipBit(name, at, 0); err != nil {
				t.Fatal(err)
			}
		}
		requests := 0
		c.drop = func(env transport.Envelope) int {
			if env.Kind == transport.KindDeltaRequest {
				requests++
			}
			return 1
		}
		if nd.wantRepaired(before); requests > 10 {
			t.Errorf("byte %d: %d requests for a gap of 199 offsets", second, requests)
		}
	}
}

// The log starts within a batch that the leader has compacted away, so a full copy begins at that
// offset. Its first batch is then repaired from a replica that still has the earlier one.
func TestACopyThatBeginsWithinABatchIsRepaired(t *testing.T) {
	c := threeCompacted(t)
	c.writeLasting(1)
	c.writeKeys("a", "b", "c")
	c.writeKeys("a", "b", "c")
	c.writeLasting(40)
	c.leader.p.DeleteRecords(4, func(int64, error) {})
	c.propose(false)
	c.commit()
	c.leader.apply()
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.leader.clean()
	nd := c.nodes[2]
	snap, r := c.stage(2, 0)
	c.fetched(r)
	if err := nd.install(snap); err != nil {
		t.Fatal(err)
	}
	c.advance(10 * time.Second)
	if bases := nd.p.current().Bases(0, 10); bases[0] != 4 {
		t.Fatalf("the copy's segments begin at %v", bases)
	}
	before := nd.values()
	c.elect(1, false)
	c.nodes[0].down(1, false) // for good
	nd.damageAt(6)
	nd.wantRepaired(before)
}

// While a repair waits, the offset of the next batch falls into a range that the sources have
// compacted away. The repair copies that batch, and no batch of a source fits behind it.
func TestARepairBeginsAgainIfNoFetchedBatchFits(t *testing.T) {
	c := threeCompacted(t)
	c.writeKeys("a", "b")
	c.writeLasting(3)
	c.writeKeys("a", "b")
	c.writeLasting(40)
	c.applyAndCompact(c.nodes[:2]...)
	nd := c.nodes[2]
	name, at := nd.position(2)
	c.drop = noChunks
	nd.damageAt(0)
	c.settle()
	if err := nd.fs.FlipBit(name, at+7, 1); err != nil { // offset 2 becomes 0
		t.Fatal(err)
	}
	c.drop = nil
	nd.wantRepaired(c.leader.values())
}

// A damaged range includes the gaps beside its batch. If the ranges of two replicas share a gap,
// neither can answer for it, although each has the batch that the other one needs.
func TestTwoReplicasWithDamageAtOneGapRepairEachOther(t *testing.T) {
	for name, x := range map[string]struct {
		compacted int
		second    int64
		headers   bool
	}{"on both sides of the gap": {2, 28, false}, "beside the gap and within it": {1, 18, false}, "in the headers": {2, 28, true}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
			c.elect(0, false)
			c.writeLasting(3)
			for range 20 {
				c.writeKeys("k")
			}
			c.writeLasting(40)
			c.applyAndCompact(c.nodes[:x.compacted]...)
			live := c.nodes[0].values()
			c.drop = nothing // until all damage is there
			for i, offset := range []int64{6, x.second} {
				if x.headers {
					c.nodes[i].zeroAt(offset, record.BatchOverhead)
				} else {
					c.nodes[i].damageAt(offset)
				}
			}
			c.drop = nil
			c.nodes[1].wantRepaired(live)
			c.nodes[0].wantRepaired(live)
		})
	}
}

// zeroAt overwrites n bytes from the batch at an offset on, and has a scrubber find that.
func (nd *node) zeroAt(offset int64, n int) {
	nd.c.t.Helper()
	name, at := nd.position(offset)
	f, err := nd.fs.OpenReadWrite(name)
	if err != nil {
		nd.c.t.Fatal(err)
	}
	_, err = f.WriteAt(make([]byte, n), at)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		nd.c.t.Fatal(err)
	}
	if nd.scrub(); len(nd.p.Damage()) == 0 {
		nd.c.t.Fatal("the damage was not found")
	}
}
