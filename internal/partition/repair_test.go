package partition

import (
	"fmt"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// If a partition is closed during a repair, neither a file nor a descriptor is left behind.
func TestClosingGivesUpARepair(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	nd := c.nodes[2]
	c.drop = nothing
	nd.damageAt(5)
	c.settle()
	unfinished := nd.unlisted()
	if len(unfinished) != 1 {
		t.Fatal("nothing is being rebuilt")
	}
	nd.stop()
	if _, err := nd.fs.Stat(unfinished[0]); err == nil {
		t.Fatal("a file that was being rebuilt is left")
	}
}

// One answer may hold records for two damaged ranges, and sound ones between them.
func TestTwoDamagedPlacesInOneSegment(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.limits.DeltaChunkBytes = 1 << 20 })
	c.elect(0, false)
	c.fillAll(20)
	bad := c.nodes[1]
	bad.flush()
	log := path.Join(bad.p.current().Dir(), "00000000000000000000.log")
	for _, at := range []int64{100, 2000} {
		if err := bad.fs.FlipBit(log, at, 3); err != nil {
			t.Fatal(err)
		}
	}
	bad.check(t, 0, "two flips")
}

// If the log start lies in the damaged segment, the records below it are left out. The repair
// ends, and does not find the same damage again and again.
func TestDamageInTheSegmentOfTheLogStart(t *testing.T) {
	for name, batches := range map[string][]int{"above it": {8}, "around it": {4}, "above and below it": {0, 8}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fillAll(50)
			bad := c.nodes[1]
			bad.flush()
			raw, err := vfs.ReadFile(bad.fs, path.Join(bad.p.current().Dir(), "00000000000000000000.log"), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			var at []int64 // where each batch begins, and an offset in the middle of the fifth
			var start int64
			for b := raw; len(b) > 0; {
				h, err := record.ParseHeader(b)
				if err != nil {
					t.Fatal(err)
				}
				if len(at) == 4 {
					start = h.BaseOffset + 1
					if h.LastOffset() < start {
						t.Fatal("the batch has one record")
					}
				}
				at = append(at, int64(len(raw)-len(b)))
				b = b[h.Size():]
			}
			flips := make([]int64, len(batches))
			for i, n := range batches {
				flips[i] = at[n] + 70
			}
			bad.startsAt(start)
			if bad.p.LogStart() != start {
				t.Fatalf("log start %d", bad.p.LogStart())
			}
			log := path.Join(bad.p.current().Dir(), "00000000000000000000.log")
			for _, at := range flips {
				if err := bad.fs.FlipBit(log, at, 3); err != nil {
					t.Fatal(err)
				}
			}
			bad.check(t, 0, name)
		})
	}
}

// loseOutput removes or empties the replica's unfinished files, and says whether any exist.
func (nd *node) loseOutput(cut bool) (found bool) {
	for _, name := range nd.unlisted() {
		if found = true; !cut {
			nd.lose(path.Base(name))
			continue
		}
		f, err := nd.fs.OpenReadWrite(name)
		if err == nil {
			err = f.Truncate(0)
			f.Close()
		}
		if err != nil {
			nd.c.t.Fatal(err)
		}
	}
	return found
}

// Another program removes the new file while a repair waits for its source. The node must go on.
func TestARepairBeginsAgainIfItsOutputIsRemoved(t *testing.T) {
	c := overwritten(t, 2)
	f := c.nodes[1]
	c.drop = nothing
	f.damageAt(3)
	c.advance(time.Second)
	if !f.loseOutput(false) {
		t.Fatal("the repair has no file")
	}
	c.drop = nil
	c.advance(time.Minute)
	if f.fatal != nil || len(f.p.Damage()) > 0 {
		t.Fatalf("damage: %+v; the node stops with: %v", f.p.Damage(), f.fatal)
	}
	c.agree()
}

// One operation of a repair fails, in a partition without writes. The repair must succeed later, or
// the node must stop, so that a restart completes it.
func TestAnIOErrorDoesNotEndARepairForGood(t *testing.T) {
	long.OneThread(t)
	for skip, fired := 0, true; fired; skip++ {
		c := overwritten(t, 2)
		f := c.nodes[1]
		f.clean()
		f.damageAt(55)
		fault := f.fs.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip})
		c.advance(70 * time.Second)
		fired = fault.Fired() > 0
		if d := f.p.Damage(); len(d) > 0 && f.fatal == nil {
			t.Errorf("operation %d fails: the node runs, and still lacks %+v", skip, d)
		}
	}
}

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
					if d.From > 5 || !both {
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
		if d := nd.p.Damage(); len(d) != 1 || d[0].From > lost || d[0].To <= lost {
			t.Errorf("node %d should lack only offset %d: %+v", nd.id, lost, d)
		}
	}
}

// The log start moves while the lost first files are fetched again. The deleted records must stay
// deleted, and their files must go.
func TestRecordsDeletedDuringARepairStayDeleted(t *testing.T) {
	c, _ := oldThenYoung(t, 0)
	nd := c.nodes[0]
	c.loseFile(0)
	c.loseFile(1)
	c.advance(10 * time.Second)
	c.drop = func(env transport.Envelope) int { // only the first batch arrives
		if chunk, err := catchup.DecodeChunk(env.Body); env.Kind == transport.KindDeltaChunk && err == nil && chunk.From > 0 {
			return 0
		}
		return 1
	}
	c.advance(time.Minute)
	nd.p.DeleteRecords(1, func(_ int64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	c.flow()
	c.advance(time.Minute)
	c.drop = nil
	c.advance(3 * time.Minute)
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged: %+v", d)
	}
	if offset, _, _, err := nd.p.reader.FindTime(0, false); offset != 1 || err != nil {
		t.Errorf("the oldest record is at %d, the log starts at %d: %v", offset, nd.p.LogStart(), err)
	}
	if bases := nd.bases(0, 2); len(bases) != 1 {
		t.Errorf("files begin at %v", bases)
	}
}

func TestADamagedFileThatDoesNotOpenHoldsUpNoOtherRepair(t *testing.T) {
	c := withSecondTerm(t)
	nd, want := c.nodes[1], c.leader.values()
	c.advance(20 * time.Second)
	name, _ := nd.position(8)
	c.drop = nothing
	nd.damageAt(100)
	nd.damageAt(8)
	nd.flush()
	nd.down(1, true)
	nd.open()
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1, Err: syscall.EACCES})
	c.drop = nil
	c.advance(time.Minute)
	if d := nd.p.Damage(); len(d) != 1 || d[0].From != 0 {
		t.Errorf("damage %+v, want only the first file's", d)
	}
	fault.Remove()
	nd.wantRepaired(want)
}

// killedInRepair kills a follower whose repair has copied most of a large segment.
func killedInRepair(t *testing.T, room int64) (*cluster, *node) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes = 900 << 10; c.limits.DeltaChunkBytes = 64 << 10 })
	c.elect(0, false)
	for range 100 {
		c.send(batchSpec{value: strings.Repeat("x", 10<<10)})
		c.flow()
	}
	c.advance(10 * time.Second)
	nd := c.nodes[1]
	nd.fs.SetCapacity(nd.fs.Used() + room)
	c.drop = noChunks
	nd.damageAt(85)
	c.advance(time.Second)
	nd.flush()
	nd.crash(1, true)
	c.drop = nil
	nd.apply()
	c.advance(5 * time.Minute)
	return c, nd
}

func TestAKilledRepairLeavesRoomForTheNextOne(t *testing.T) {
	if _, nd := killedInRepair(t, 1400<<10); len(nd.p.Damage()) > 0 {
		t.Fatalf("room for 1.5 segments, and still damaged: %v", nd.p.Damage())
	}
}
