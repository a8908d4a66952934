package partition

import (
	"maps"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The power fails at any operation of a pass, and the next start compacts again. The summaries must
// repeat the holes afterwards, because docs/backup.md deletes cleaner-checkpoint.
func TestSummariesRepeatTheHolesAfterAnInterruptedPass(t *testing.T) {
	long.OneThread(t)
	for _, first := range []bool{true, false} {
		c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		nd := c.nodes[0]
		if !first {
			c.deleteKey("a")
			nd.clean()
		}
		c.deleteKey("b")
		var images []nodeCopy
		var at []string
		disk := nd.fs
		disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op&vfs.OpChanges != 0 {
				images, at = append(images, nodeCopy{disk.CrashClone(1), nd.cp}), append(at, path.Base(name))
			}
		})
		nd.clean()
		disk.SetHook(nil)
		for i, image := range images {
			nd.down(0, true)
			nd.fs, nd.cp = image.fs, image.cp
			nd.open()
			c.elect(0, false)
			c.advance(10 * time.Second)
			nd.clean()
			before, was := nd.values(), nd.p.current().CleanPoint()
			nd.restoreCopy(nd.copyStopped())
			nd.scrub()
			if got := nd.p.current().CleanPoint(); got.Holes != was.Holes || len(nd.p.Damage()) > 0 {
				_, _, err := nd.p.current().ReadNext(was.Holes-2, nd.p.HighWatermark(), 1, false, nil)
				t.Errorf("first %v, cut %d of %d (%s): holes %d were %d, damage %+v; %v", first, i, len(images), at[i], got.Holes, was.Holes, nd.p.Damage(), err)
			} else if !maps.Equal(before, nd.values()) {
				t.Errorf("cut %d: other records", i)
			}
		}
	}
}

// A full disk takes cleaner-checkpoint, and no byte of the summaries' entry. The next pass finds
// the holes unchanged, and must still add the entry.
func TestSummariesRepeatTheHolesAfterAFullDisk(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	c.deleteKey("a")
	nd.clean()
	c.deleteKey("b")
	// The fault is in the open, because a failing write would leave a part of the entry.
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: "segment-summaries", Err: syscall.ENOSPC})
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 10)
	}
	if !segment.DiskFull(err) {
		t.Fatalf("the pass ended with %v", err)
	}
	nd.clean()
	before, was := nd.values(), nd.p.current().CleanPoint()
	nd.restoreCopy(nd.copyStopped())
	nd.scrub()
	if got := nd.p.current().CleanPoint(); got.Holes != was.Holes || len(nd.p.Damage()) > 0 {
		t.Fatalf("holes %d were %d, damage %+v", got.Holes, was.Holes, nd.p.Damage())
	}
	if !maps.Equal(before, nd.values()) {
		t.Error("the records have changed")
	}
}
