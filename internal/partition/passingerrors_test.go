package partition

import (
	"fmt"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// eachFault runs a test with Skip 0, 1, 2 … until its fault no longer fires.
func eachFault(t *testing.T, test func(t *testing.T, skip int) *vfs.Injected) {
	for skip, fired := 0, true; fired; skip++ {
		fired = false
		t.Run(fmt.Sprint(skip), func(t *testing.T) {
			if fired = test(t, skip).Fired() > 0; !fired && skip == 0 {
				t.Error("no operation has failed")
			}
		})
	}
}

func (nd *node) flip(name string, at int64, bit uint) {
	nd.c.t.Helper()
	if err := nd.fs.FlipBit(name, at, bit); err != nil {
		nd.c.t.Fatal(err)
	}
}

// The time index has changed, and its comparison with the batches meets EIO.
func TestAnUnconfirmedTimeIndexDeletesNoRecords(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) (fault *vfs.Injected) {
		c, _ := oldThenYoung(t, 0)
		c.keepsRecords(func(fs *vfs.Mem, segment string) {
			c.nodes[0].flip(segment+".timeindex", 2, 0) // 35 years earlier
			fault = fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: segment + ".log", Skip: skip, Count: 2})
		})
		return fault
	})
}

// A batch has an old record and a young one, so its time comes from its records. A power cut has
// left an older recovery point, and the start that indexes the batch meets an error.
func TestAFailedReadOfAStartMakesNoBatchOlder(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c := newCluster(t, 1, nil)
		c.elect(0, false)
		nd, now := c.nodes[0], c.clk.Now()
		old := now.Add(-48 * time.Hour).UnixMilli()
		c.writeStamped(old, "old", nil)
		nd.flush()
		batch, err := record.NewBuilder().Add(old, nil, nil).Add(now.UnixMilli(), nil, nil).Build()
		if err != nil {
			t.Fatal(err)
		}
		nd.p.Produce(batch, nil)
		c.flow()
		nd.flush()
		disk := nd.fs.CrashCloneWith(vfs.LoseUnsynced())
		nd.down(1, true)
		nd.fs = disk
		fault := disk.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Skip: skip, Err: syscall.ENOMEM})
		if nd.tryOpen() != nil {
			return fault
		}
		fault.Remove()
		nd.p, _ = nd.m.Lookup("t", 0)
		if start, _ := nd.p.current().RetentionStart(now, segment.Config{RetentionAge: 24 * time.Hour, RetentionBytes: -1}); start > 0 {
			t.Errorf("retention deletes the records below %d", start)
		}
		return fault
	})
}

// The leader epoch of the batch behind a repaired file has changed, and one read of it fails.
func TestARepairBelievesNoEpochThatItFailedToCheck(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c, _ := oldThenYoung(t, 0)
		c.flushAll()
		nd := c.nodes[0]
		next, _ := nd.position(1)
		nd.damageAt(0)
		nd.flip(next, 15, 4)
		fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: path.Base(next), Skip: skip, Err: syscall.ENOMEM})
		c.advance(time.Minute)
		fault.Remove()
		if got := nd.unreadable(); len(got) > 1 {
			t.Errorf("%v can't be read", got)
		}
		return fault
	})
}

// A full disk keeps a pass from replacing a compacted file. The file's sum must still
// show an offset that changes later.
func TestAFailedReplacementKeepsTheOldSum(t *testing.T) {
	c := threeCompacted(t)
	c.writeLasting(2)
	for _, key := range []string{"moved", "k", "k"} {
		c.writeKeys(key)
	}
	c.writeLasting(40)
	c.applyAndCompact(c.nodes...)
	c.writeKeys("k")
	c.writeLasting(40)
	c.applyAndCompact()
	nd := c.nodes[1]
	nd.crash(1, true)
	nd.apply()
	before := nd.values()
	file, at := nd.position(6)
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRename, Match: "*.log.cleaned", Err: syscall.ENOSPC})
	nd.tryToClean()
	if c.settle(); fault.Fired() == 0 {
		t.Fatal("no operation has failed")
	}
	nd.flip(file, at+7, 0) // offset 6 becomes 7
	nd.scrub()
	nd.wantRepaired(before)
}

// A start can't read the file that it has to cut, so batches behind the checkpoint stay in it. A
// repair, or an only replica's next start, must remove them: they stop compaction and lookups.
func TestATailThatAStartFailedToReadIsRemovedLater(t *testing.T) {
	for _, replicas := range []int{1, 2} {
		eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
			c := newCluster(t, replicas, func(c *cluster) { c.cfg.Compaction.Enabled = true })
			c.elect(0, false)
			nd := c.nodes[0]
			for _, hold := range []bool{false, true} {
				nd.holdCP = hold
				c.writeLasting(3)
				c.applyAndCompact()
			}
			nd.holdCP = false
			before := nd.values()
			nd.down(0, true)
			fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Skip: skip, Count: -1})
			err := nd.tryOpen()
			if fault.Remove(); err != nil {
				return fault
			}
			nd.p, _ = nd.m.Lookup("t", 0)
			nd.applied = nd.cp.Index
			c.elect(0, false)
			if c.applyAndCompact(); replicas == 1 {
				nd.crash(0, true)
				c.elect(0, false)
			}
			c.applyAndCompact(nd)
			nd.wantRepaired(before)
			return fault
		})
	}
}

// A full copy-on-write file system may refuse to remove a file.
func TestARefusedRemovalIsRepeated(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c, _ := oldThenYoung(t, 0)
		nd := c.nodes[0]
		fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRemove, Match: "*.log", Skip: skip, Count: 2, Err: syscall.ENOSPC})
		nd.startsAt(3)
		c.advance(5 * time.Minute)
		names, err := nd.fs.List(nd.p.current().Dir())
		if err != nil || names[0] < fmt.Sprintf("%020d", 3) {
			t.Errorf("the files are %v, %v", names, err)
		}
		return fault
	})
}

// Only a file's sum shows that two offsets have changed. One read of the repair fails, and the node
// stops before the new file counts. The other replicas are then out of reach.
func TestAFailedReadOfARepairKeepsTheOldSum(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c := threeCompacted(t)
		c.writeLasting(2)
		for _, key := range []string{"moved", "k", "moved too", "k", "k"} {
			c.writeKeys(key)
		}
		c.writeLasting(40)
		c.applyAndCompact(c.nodes...)
		nd := c.nodes[1]
		file, first := nd.position(6)
		_, second := nd.position(8)
		nd.flip(file, first+7, 0)
		nd.flip(file, second+7, 0)
		nd.scrub()
		fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: path.Base(file), Skip: skip, Err: syscall.ENOMEM})
		stop := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRename, Match: "*.log.tmp"})
		c.advance(20 * time.Second)
		fault.Remove()
		stop.Remove()
		c.drop = nothing
		nd.crash(0, true)
		nd.apply()
		if c.advance(5 * time.Minute); len(nd.p.Damage()) == 0 {
			t.Errorf("the file passes for sound, with %q at offset 7", nd.values()[7])
		}
		return fault
	})
}

// The first page of a compacted file fails twice: for the scrubber, and for a later read of it.
func TestAnIntermittentPageLeavesTheRestOfItsFileReadable(t *testing.T) {
	const firstReads = 4 // of the whole file, and then of each page
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c := newCluster(t, 1, func(c *cluster) {
			c.cfg.Compaction, c.cfg.Segment.SegmentBytes = Compaction{Enabled: true}, 3*pageBytes
		})
		c.elect(0, false)
		c.writeKeys("a", "b", "c")
		c.writeKeys("a", "b", "c")
		c.writeLasting(100)
		nd := c.nodes[0]
		c.applyAndCompact(nd)
		const inLastPage = 210
		name, _ := nd.position(inLastPage)
		nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: name, Count: 2})
		again := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: name, Skip: firstReads + skip, Count: 2})
		nd.scrub()
		if d := nd.p.Damage(); len(d) != 1 || d[0].To > inLastPage {
			t.Errorf("the damage is %+v", d)
		}
		return again
	})
}
