package partition

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A sound file comes into doubt while the repair of other damage pauses. Its records must be
// readable after one inspection, not only after the pause.
func TestAPausedRepairHoldsUpNoInspection(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	for i := range 200 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.flushAll()
	nd := c.leader
	nd.damageAt(5)
	c.advance(time.Second)
	name, _ := nd.position(100)
	nd.p.health.Suspect(segment.Lost{From: 100, To: 110, File: name, Reason: "a read has failed once"})
	c.advance(time.Second)
	if n := nd.readAll(); n != 1 {
		t.Errorf("%d offsets are unreadable, want 1: %+v", n, nd.p.Damage())
	}
}

// A replica has no space to rebuild its first file, and doubts a later one because of one header.
// The other replica needs a sound record of that file, and so do consumers.
func TestARebuildWithoutSpaceHoldsUpNoInspection(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	c.writeKeys("k")
	c.writeKeys("k")
	for i := range 200 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.applyAndCompact(c.nodes...)
	full, other := c.nodes[0], c.nodes[1]
	live, base := other.values(), full.p.current().Bases(100, 200)[0]
	full.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.log.tmp", Count: -1, Err: syscall.ENOSPC})
	full.damageAt(5)
	full.zeroAt(base+10, 60)
	other.damageAt(base + 3)
	c.advance(time.Minute)
	if got := full.unreadable(); len(got) != 2 {
		t.Errorf("%v can't be read, want 5 and %d", got, base+10)
	}
	other.wantRepaired(live)
}
