package partition

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The disk is full while a damaged segment is written again. The repair must wait for space, and
// must not stop the node.
func TestAFullDiskDuringARepairDoesNotStopTheNode(t *testing.T) {
	for _, file := range []string{"*.seal", "*.log"} {
		for skip := range 3 {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fillAll(80)
			c.flushAll()
			bad := c.nodes[1]
			full := bad.fs.Inject(vfs.Fault{Ops: vfs.OpWrite | vfs.OpCreate, Match: file, Skip: skip, Count: -1, Err: syscall.ENOSPC})
			bad.damageAt(30)
			c.advance(20 * time.Second)
			if bad.fatal != nil {
				t.Errorf("%s, from write %d on: the node stops: %v", file, skip, bad.fatal)
				full.Remove()
				continue
			}
			full.Remove()
			c.advance(time.Minute)
			if d := bad.p.Damage(); len(d) > 0 || bad.readAll() > 0 {
				t.Errorf("%s, from write %d on: still damaged once there is space: %+v", file, skip, d)
			}
		}
	}
}

// The disk of a follower is full while it fetches what it lacks. It must try again later, and must
// not stop its node: other partitions are led from there.
func TestAFullDiskDuringACatchUpDoesNotStopTheNode(t *testing.T) {
	for skip := range 12 {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		c.fill(5)
		c.nodes[1].apply()
		c.fill(60)
		f := c.nodes[1]
		full := f.fs.Inject(vfs.Fault{Ops: vfs.OpWrite | vfs.OpCreate, Match: "*", Skip: skip, Count: -1, Err: syscall.ENOSPC})
		_, r := c.stage(1, 0)
		c.advance(10 * time.Second)
		full.Remove()
		if f.fatal != nil || r.n > 0 && r.err == nil {
			t.Errorf("from write %d on: answers %+v; the node stops: %v", skip, r, f.fatal)
			continue
		}
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		c.agree()
	}
}

// A disk is full, and an operator deletes records to make room.
func TestDeletingRecordsFreesAFullDisk(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.fillAll(200)
	c.flushAll()
	nd := c.leader
	before := nd.fs.Used()
	nd.fs.SetCapacity(before)
	nd.m.cfg.FreeReserve = func() bool {
		nd.fs.SetCapacity(before + 64<<10)
		return true
	}
	c.leader.p.DeleteRecords(-1, func(int64, error) {})
	c.flow()
	c.advance(5 * time.Minute)
	if used := nd.fs.Used(); used > before/2 || nd.fatal != nil {
		t.Errorf("%d of %d bytes are still used; fatal: %v", used, before, nd.fatal)
	}
}

// Two appliers find the disk full at the same time, and the other one frees the reserve. This one
// has space then, too, and must not stop the node.
func TestAnApplierUsesTheReserveThatAnotherHasFreed(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	c.elect(0, false)
	nd := c.leader
	nd.fs.SetCapacity(nd.fs.Used() + 1)
	nd.m.cfg.FreeReserve = func() bool {
		nd.fs.SetCapacity(0)
		return false
	}
	r := c.send(batchSpec{records: 2})
	c.flow()
	r.want(t, 0, nil)
	if nd.fatal != nil {
		t.Errorf("the node stops: %v", nd.fatal)
	}
}

// The disk refuses one write of a repair. The repaired files must be sound all the same: the source
// may be gone before they are read.
func TestARefusedWriteLeavesNoTraceInARepairedFile(t *testing.T) {
	for skip, fired := 0, true; fired; skip++ {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		for i := range 100 {
			key := "often"
			if i >= 50 {
				key = fmt.Sprint(i)
			}
			c.write(key, fmt.Appendf(nil, "%0100d", i))
		}
		f := c.nodes[1]
		f.apply()
		c.flushAll()
		f.clean()
		full := f.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.log", Skip: skip, Err: syscall.ENOSPC})
		f.damageAt(49) // with the gap in front of it, which the source fills with several files
		c.advance(20 * time.Second)
		fired = full.Fired() > 0
		c.drop = nothing
		f.scrub()
		if d := f.p.Damage(); len(d) > 0 {
			t.Errorf("write %d refused: %+v", skip, d)
		}
	}
}

// A follower has no room for the records that it fetches, and asks for them again and again.
// Retention must not wait for it, or the disks of the other replicas fill up too.
func TestAFullFollowerDoesNotHoldUpRetention(t *testing.T) {
	for _, repair := range []bool{false, true} {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.RetentionAge = time.Minute })
		c.elect(0, false)
		c.fill(100)
		f := c.nodes[1]
		if repair {
			f.apply()
			c.flushAll()
			f.damageAt(0)
		}
		f.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.log", Count: -1, Err: syscall.ENOSPC})
		for range 30 {
			if !repair {
				c.stage(1, 0)
			}
			c.advance(5 * time.Second)
		}
		p := c.leader.p
		if got := p.manager.retention(p, c.clk.Now(), &c.cfg); got != p.HighWatermark() {
			t.Errorf("repair=%v: retention stops at %d of %d", repair, got, p.HighWatermark())
		}
	}
}
