package partition

import (
	"fmt"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/transport"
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

// A replica believes a raised leader epoch in a file whose repair has to wait. No batch of a later
// file fits behind that epoch, so the repair must pause, and return to the earlier file.
func TestARepairBehindAWrongEpochReturnsToIt(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	for i := range 200 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	nd := c.nodes[1]
	nd.apply()
	c.advance(10 * time.Second)
	live, second := nd.values(), nd.p.current().Bases(1, 1<<40)[0]
	name, at := nd.position(5)
	nd.down(1, true)
	if err := nd.fs.FlipBit(name, at+12, 3); err != nil {
		t.Fatal(err)
	}
	for _, lost := range []string{"leader-epoch-checkpoint", "segment-summaries"} {
		if err := nd.fs.Remove(path.Join(path.Dir(name), lost)); err != nil {
			t.Fatal(err)
		}
	}
	c.drop = func(env transport.Envelope) (copies int) {
		if q, _ := catchup.DecodeRequest(env.Body); env.Kind == transport.KindDeltaRequest && q.From < second {
			return 0
		}
		return 1
	}
	nd.open()
	nd.scrub()
	c.advance(time.Minute)
	c.drop = nil
	nd.wantRepaired(live)
}
