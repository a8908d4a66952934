package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// The active file's index is wrong, and a damaged header behind the flushed end keeps the
// inspection from rebuilding it. That error does not come from the disk.
func TestAnInspectionThatFailsWithoutADiskErrorPauses(t *testing.T) {
	const damaged = 81
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 1<<20, 100
	})
	c.elect(0, false)
	for i := range damaged + 2 {
		c.write("k", make([]byte, 100))
		if c.flow(); i == damaged-2 {
			c.advance(20 * time.Second)
		}
	}
	nd, want := c.leader, c.leader.values()
	name, at := nd.position(damaged)
	nd.flip(strings.TrimSuffix(name, ".log")+".index", 7, 1)
	nd.flip(name, at+8, 6)
	if nd.serves(damaged) {
		t.Fatal("the damaged batch was served")
	}
	for steps := 0; nd.m.Step(); steps++ {
		if steps == 100 {
			t.Fatal("the repair does not pause")
		}
	}
	nd.wantRepaired(want)
}

// Each report causes a step, which must not begin its own endless series of attempts.
func TestReportsOnAFullDiskDoNotMultiplyTheAttemptsAtTheMark(t *testing.T) {
	c, nd := onlyReplica(t, 60, 0)
	name, _ := nd.position(30)
	nd.fs.SetCapacity(nd.fs.Used())
	nd.damageAt(2)
	for range 20 {
		passing := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: name, Count: -1})
		if nd.serves(30) {
			t.Fatal("no read has failed")
		}
		passing.Remove()
		c.advance(200 * time.Millisecond)
	}
	c.advance(time.Minute)
	attempts := 0
	nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpWrite && strings.Contains(name, "damage.mark") {
			attempts++
		}
	})
	if c.advance(time.Minute); attempts != 12 {
		t.Errorf("%d attempts in a minute, want one every five seconds", attempts)
	}
}
