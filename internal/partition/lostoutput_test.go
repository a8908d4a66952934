package partition

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// loseOutput removes or empties the replica's files with a suffix, and says whether any had bytes.
func (nd *node) loseOutput(suffix string, cut bool) (found bool) {
	dir := nd.p.current().Dir()
	names, _ := nd.fs.List(dir)
	for _, name := range names {
		if info, _ := nd.fs.Stat(path.Join(dir, name)); info.Size == 0 || !strings.HasSuffix(name, suffix) {
			continue
		}
		if found = true; !cut {
			nd.lose(name)
			continue
		}
		f, err := nd.fs.OpenReadWrite(path.Join(dir, name))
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

// Another program removes *.tmp while a repair waits for its source. The node must go on.
func TestARepairBeginsAgainIfItsOutputIsRemoved(t *testing.T) {
	c := overwritten(t, 2)
	f := c.nodes[1]
	c.drop = nothing
	f.damageAt(3)
	c.advance(time.Second)
	if !f.loseOutput(".log.tmp", false) {
		t.Fatal("the repair has no file")
	}
	c.drop = nil
	c.advance(time.Minute)
	if f.fatal != nil || len(f.p.Damage()) > 0 {
		t.Fatalf("damage: %+v; the node stops with: %v", f.p.Damage(), f.fatal)
	}
	c.agree()
}

// The old segments are sound, and must stay if the new file is removed or cut.
func TestCompactionKeepsTheOldFilesIfItsOutputIsLost(t *testing.T) {
	for _, cut := range []bool{false, true} {
		t.Run(fmt.Sprint("cut=", cut), func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 100 {
				c.write(fmt.Sprint(min(i, 5+i%2)), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			nd, lost := c.leader, false
			want := nd.values()[0]
			pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
			for done := false; err == nil && !done; {
				done, err = pass.Step(1)
				lost = lost || nd.loseOutput(".log.cleaned", cut)
			}
			c.advance(time.Minute)
			if nd.scrub(); !lost || nd.fatal != nil || len(nd.p.Damage()) > 0 {
				t.Fatalf("lost: %v; damage: %+v; the node stops with: %v", lost, nd.p.Damage(), nd.fatal)
			}
			if done := nd.clean(); done.Swaps == 0 || nd.values()[0] != want {
				t.Errorf("after the next pass, %+v: %v, want %v", done, nd.values()[0], want)
			}
		})
	}
}

// Another program removes a file just before its rename, for each rename in turn. The node must go
// on, and after a restart the replica has all records.
func TestAFileRemovedBeforeItsRenameDoesNotStopTheNode(t *testing.T) {
	long.OneThread(t)
	for skip, removed := 0, "none yet"; removed != ""; skip++ {
		c := overwritten(t, 2)
		f, left := c.nodes[1], skip
		removed = ""
		f.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op != vfs.OpRename {
				return
			}
			if left--; left == -1 && f.fs.Remove(name) == nil {
				removed = name
			}
		})
		pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
		for done := false; err == nil && !done; {
			done, err = pass.Step(1 << 10)
		}
		if removed == "" {
			f.damageAt(55)
		}
		c.advance(70 * time.Second)
		if f.fatal != nil {
			t.Fatalf("%s is removed: the node stops with %v", removed, f.fatal)
		}
		f.fs.SetHook(nil)
		f.crash(1, false)
		c.flow()
		f.scrub()
		c.advance(time.Minute)
		got := f.values()
		for offset := int64(0); offset < 110; offset += 5 {
			if want := c.leader.values()[offset]; (offset < 20 || offset > 50) && got[offset] != want {
				t.Fatalf("%s is removed: offset %d has %v, want %v", removed, offset, got[offset], want)
			}
		}
	}
}
