package partition

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// overwritten returns replicas of a compacted topic with several files. Compaction leaves nothing
// of the second one.
func overwritten(t *testing.T, replicas int) *cluster {
	c := newCluster(t, replicas, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	for i := range 110 {
		key := "often"
		if i%5 == 0 && (i < 20 || i > 50) {
			key = fmt.Sprint(i)
		}
		c.write(key, fmt.Appendf(nil, "%0100d", i))
	}
	c.flow()
	c.advance(10 * time.Second)
	return c
}

// The disk fails while a compacted file takes the place of the old ones. The node must stop. Until
// it has, readers must not take the removed files for lost: the node would remember that.
func TestAFailedSwapLeavesNoFalseDamage(t *testing.T) {
	c := overwritten(t, 1)
	for i := range 100 { // more files than the node keeps open
		c.write(fmt.Sprint("large", i), make([]byte, 3000))
	}
	c.cfg.Segment.SegmentBytes *= 2 // so that files are joined
	c.advance(2 * time.Minute)
	nd := c.nodes[0]
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpRename, Match: "*.swap"})
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 10)
	}
	if !errors.Is(err, syscall.EIO) {
		t.Fatalf("the pass returns %v", err)
	}
	if nd.fatal == nil {
		t.Error("the node does not stop")
	}
	for range 2 {
		nd.scrub()
		c.advance(time.Second)
	}
	nd.crash(1, true)
	c.elect(0, false)
	c.flow()
	c.advance(5 * time.Minute)
	if got := nd.unreadable(); len(got) > 0 {
		t.Errorf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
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
