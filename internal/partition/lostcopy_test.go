package partition

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A full copy may begin later than its snapshot says. The loss of its only flushed file, which has
// no summary, must not pass for that.
func TestAFullCopyLosesItsOnlyFile(t *testing.T) {
	for _, then := range []string{"idle", "later file"} {
		t.Run(then, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			c.writeLasting(5)
			c.leader.p.DeleteRecords(4, func(int64, error) {})
			c.writeLasting(1)
			f := c.nodes[2]
			snap, r := c.stage(2, 0)
			c.fetched(r)
			if err := f.install(snap); err != nil {
				t.Fatal(err)
			}
			c.advance(time.Minute)
			dir, end := f.p.current().Dir(), f.p.HighWatermark()
			if then == "later file" {
				c.writeLasting(60)
				f.apply()
			}
			f.down(0, true)
			if err := f.fs.Remove(fmt.Sprintf("%s/%020d.log", dir, 3)); err != nil {
				t.Fatal(err)
			}
			for i := range 3 { // each start ends before the repair
				if start, err := segment.CopyStart(f.fs, dir, 4, end); start != 4 || err != nil {
					t.Errorf("after %d starts verify lets the log start at %d: %v", i, start, err)
				}
				if f.open(); i == 1 {
					f.p.upkeep.flush()
				}
				f.down(0, true)
			}
			f.open()
			c.flow()
			c.advance(time.Minute)
			if start, unreadable := f.p.LogStart(), f.readAll(); start != 4 || unreadable > 0 {
				t.Errorf("the log starts at %d, want 4; %d offsets are unreadable", start, unreadable)
			}
		})
	}
}

// All files of an idle full copy are lost. From the second start on only the mark shows that.
func TestAFullCopyLosesAllItsFiles(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.writeLasting(5)
	c.leader.p.DeleteRecords(4, func(int64, error) {})
	c.writeLasting(1)
	f := c.nodes[2]
	snap, r := c.stage(2, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.advance(time.Minute)
	dir := f.p.current().Dir()
	f.down(0, true)
	if err := errors.Join(f.fs.RemoveAll(dir), f.fs.MkdirAll(dir)); err != nil {
		t.Fatal(err)
	}
	f.open()
	f.crash(0, true)
	c.advance(time.Minute)
	if start, unreadable := f.p.LogStart(), f.readAll(); start != 4 || unreadable > 0 {
		t.Errorf("the log starts at %d, want 4; %d offsets are unreadable", start, unreadable)
	}
}

// The lost first file of a full copy was sealed behind the checkpoint. The start that drops the
// later files must keep the proof of the loss, because the power may fail before it has a mark.
func TestAFullCopyLosesAFileThatEndsBehindItsCheckpoint(t *testing.T) {
	for _, lost := range []int{1, 2} {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		c.writeLasting(5)
		c.leader.p.DeleteRecords(4, func(int64, error) {})
		c.writeLasting(1)
		f := c.nodes[2]
		snap, r := c.stage(2, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		l := f.p.current()
		for l.Segments() < 2 {
			c.writeLasting(1)
			f.apply()
		}
		if _, err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		f.down(0, true)
		for _, base := range l.Bases(0, l.EndOffset())[:lost] {
			if err := errors.Join(f.fs.Remove(fmt.Sprintf("%s/%020d.log", l.Dir(), base)), f.fs.SyncDir(l.Dir())); err != nil {
				t.Fatal(err)
			}
		}
		var cuts []*vfs.Mem
		f.fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op&(vfs.OpChanges|vfs.OpSync) != 0 {
				cuts = append(cuts, f.fs.CrashClone(uint64(len(cuts))))
			}
		})
		f.open()
		f.fs.SetHook(nil)
		for i, disk := range cuts {
			f.down(0, true)
			f.fs = disk
			if f.open(); f.p.LogStart() != 4 || len(f.p.Damage()) == 0 {
				t.Errorf("%d lost, cut %d of %d: the log starts at %d, want 4; damage: %v", lost, i, len(cuts), f.p.LogStart(), f.p.Damage())
			}
		}
	}
}
