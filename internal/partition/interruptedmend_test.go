package partition

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
)

// onlyReplicaWithPages returns a compacted partition whose files hold 15 records of writeLarge.
func onlyReplicaWithPages(t *testing.T) (*cluster, *node) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.Compaction.Enabled = true
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 4*pageBytes, 500
	})
	c.elect(0, false)
	return c, c.nodes[0]
}

// writeLarge writes a quarter of a page for each letter, and flushes.
func (c *cluster) writeLarge(keys string) {
	for i, key := range keys {
		c.write(string(key), fmt.Appendf(nil, "%01000d", i))
	}
	c.applyAndCompact()
}

// The operator trims past a bad page, and the power fails while the file is replaced. The new file
// is shorter than the old summary says, which must not turn its final gap into a loss.
func TestAnInterruptedRepairAfterATrimLeavesNoDamage(t *testing.T) {
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c, nd := onlyReplicaWithPages(t)
		c.writeLarge("abcdefghijkl-----mnopqrstuvwxyz")
		nd.clean()
		before := nd.values()
		name, _ := nd.position(0)
		nd.bad = map[string]int64{name: 0}
		nd.crash(1, true)
		c.elect(0, false)
		nd.scrub()
		c.leap(time.Second)
		nd.startsAt(5)
		for offset := range int64(5) {
			delete(before, offset)
		}
		stop := nd.fs.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip, Count: -1})
		c.leap(2 * time.Minute)
		stop.Remove()
		nd.crash(1, false)
		c.elect(0, false)
		nd.scrub()
		nd.wantRepaired(before)
		return stop
	})
}

// stoppedWithUnreadableCut returns a stopped node whose checkpoint ends in a bad page of file.
func stoppedWithUnreadableCut(t *testing.T) (nd *node, file string, records map[int64]string) {
	c, nd := onlyReplicaWithPages(t)
	c.writeLarge("abcde")
	nd.holdCP = true
	c.writeLarge("fghijklmnopqrstuvwxyz")
	nd.holdCP = false
	records = nd.values()
	file, _ = nd.position(0)
	nd.down(0, true)
	nd.bad = map[string]int64{file: pageBytes}
	return nd, file, records
}

// wantSoundAfterRestart scrubs and restarts an only replica, which must then be able to compact.
func (nd *node) wantSoundAfterRestart(records map[int64]string) {
	nd.c.elect(0, false)
	nd.c.applyAndCompact()
	nd.scrub()
	nd.c.advance(5 * time.Minute)
	nd.crash(0, true)
	nd.c.elect(0, false)
	nd.wantRepaired(records)
	nd.c.elect(0, false)
	nd.c.applyAndCompact(nd)
}

// A start can't read the page at which it has to cut, and is killed. The next start can read it,
// and must not append the same offsets behind the batches in it.
func TestAnInterruptedCutInABadPageDoublesNoBatches(t *testing.T) {
	long.OneThread(t)
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		nd, _, records := stoppedWithUnreadableCut(t)
		stop := nd.fs.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip, Count: -1})
		if _ = nd.tryOpen(); nd.m != nil {
			_ = nd.m.Close()
		}
		stop.Remove()
		nd.fs.Kill()
		nd.bad, nd.fatal = nil, nil
		nd.open()
		nd.wantSoundAfterRestart(records)
		return stop
	})
}

// The page becomes readable only after a second start, so the mark goes while the tail is there.
func TestATailThatOutlastsItsMarkIsRemoved(t *testing.T) {
	nd, file, records := stoppedWithUnreadableCut(t)
	nd.open()
	nd.c.elect(0, false)
	nd.c.applyAndCompact()
	nd.bad = nil
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: path.Base(file), Count: -1})
	nd.crash(0, true)
	fault.Remove()
	nd.wantSoundAfterRestart(records)
}
