package partition

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A snapshot of a running node, or a copy of a crashed one, has more than batches in its last file:
// a torn batch, or the zeros and old records of a reused file. That must disturb no reader.
func TestARestoredFileWithATornTail(t *testing.T) {
	_, other := onlyReplica(t, 80, 0)
	name, _ := other.position(79)
	old := other.backUp(name)
	tails := map[string][]byte{"header": old[:30], "batch": old[:90], "reused": slices.Concat(make([]byte, 100), old)}
	for kind, tail := range tails {
		for _, behind := range []int{0, 3} {
			t.Run(fmt.Sprint(kind, behind), func(t *testing.T) {
				c, nd := compactedReplica(t, 5, behind)
				name, at := nd.position(1)
				backup := slices.Concat(nd.backUp(name), tail)
				c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, backup[:at]) })
				c.write("k", nil)
				want := nd.p.HighWatermark()
				wantRestored(c, name, backup)
				if got := len(nd.values()); int64(got) != want {
					t.Errorf("%d of %d records", got, want)
				}
				wantCompaction(c)
			})
		}
	}
}

// The same for a file that compaction has left as it was.
func TestARestoredFileWithATornTailAmongGaps(t *testing.T) {
	c, nd := compactedReplica(t, 100, 0)
	nd.clean()
	name, at := nd.position(1)
	backup := slices.Concat(nd.backUp(name), make([]byte, 100))
	c.restartWith(func(vfs.FS) error { return nd.fs.FlipBit(name, at+70, 3) })
	nd.scrub()
	wantRestored(c, name, backup)
	wantCompaction(c)
}

// A start finds the last flushed batch damaged, and keeps the torn tail behind it. Then the disk
// reads the batch right again.
func TestATornTailBehindPassingDamage(t *testing.T) {
	c, nd := compactedReplica(t, 5, 0)
	name, at := nd.position(4)
	torn := slices.Concat(nd.backUp(name), make([]byte, 30))
	flip := func(vfs.FS) error { return nd.fs.FlipBit(name, at+70, 3) }
	c.restartWith(func(disk vfs.FS) error {
		point := path.Join(path.Dir(name), "recovery-point")
		return errors.Join(vfs.WriteFileAtomic(disk, name, torn), flip(disk), disk.Remove(point))
	})
	c.write("k", nil)
	c.advance(10 * time.Second)
	c.restartWith(flip)
	c.advance(2 * time.Minute)
	wantCompaction(c)
}

// compactedReplica is onlyReplica for a topic with compaction.
func compactedReplica(t *testing.T, first, behind int) (*cluster, *node) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	for i := range first + behind {
		if c.write(fmt.Sprint(min(i, 60)), make([]byte, 100)); i+1 == first {
			c.advance(10 * time.Second)
		}
	}
	return c, c.nodes[0]
}

// wantCompaction makes a pass, which reads every file to its end.
func wantCompaction(c *cluster) {
	c.t.Helper()
	for range 30 {
		c.write("k", make([]byte, 100))
	}
	c.nodes[0].flush()
	if done := c.nodes[0].clean(); done.Records == 0 {
		c.t.Errorf("compaction: %+v", done)
	}
}

// A start without a recovery point reads the restored file. The torn tail behind its uncommitted
// batches is not the end of the log: the next file has flushed batches.
func TestARestoredTornTailCutsNoLaterFile(t *testing.T) {
	_, other := onlyReplica(t, 30, 3)
	name, _ := other.position(29)
	backup := slices.Concat(other.backUp(name), make([]byte, 100))
	c, nd := onlyReplica(t, 30, 0)
	size := len(nd.backUp(name))
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(name) })
	c.write("committed", nil)
	nd.flush()
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(vfs.WriteFileAtomic(disk, name, backup), disk.Remove(path.Join(path.Dir(name), "recovery-point")),
			disk.Remove(path.Join(path.Dir(name), "leader-epoch-checkpoint")))
	})
	c.advance(2 * time.Minute)
	if got := nd.values(); len(got) != 31 || got[30] != "committed=" {
		t.Errorf("%d records, the last is %.12q", len(got), got[30])
	}
	if nd.scrub(); nd.unfit || len(nd.backUp(name)) != size {
		t.Errorf("%d bytes, want %d; damage: %+v", len(nd.backUp(name)), size, nd.p.Damage())
	}
}

// A stray file begins within a damaged one, which has the only copy of the batches behind the
// damage. A start without a recovery point must keep them.
func TestAStrayFileCutsNothingBehindDamage(t *testing.T) {
	c, nd := onlyReplica(t, 80, 0)
	name, at := nd.position(5)
	size := len(nd.backUp(name))
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(nd.fs.FlipBit(name, at+70, 3), disk.Remove(path.Join(path.Dir(name), "recovery-point")),
			vfs.WriteFileAtomic(disk, path.Join(path.Dir(name), fmt.Sprintf("%020d.log", 3)), nil))
	})
	if now := len(nd.backUp(name)); now != size {
		t.Errorf("%d of %d bytes are left", now, size)
	}
}

// Among gaps a raised offset may reach the file's end, or lie beyond it. A start without a recovery
// point must not take the batches behind it for a torn tail.
func TestARaisedOffsetCutsNoBatches(t *testing.T) {
	for offset := range int64(8) {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			c, nd := compactedReplica(t, 130, 0)
			nd.clean()
			c.advance(10 * time.Second)
			want := nd.values()
			name, at := nd.position(offset + 2)
			c.restartWith(func(disk vfs.FS) error {
				return errors.Join(nd.fs.FlipBit(name, at+7, 4), disk.Remove(path.Join(path.Dir(name), "recovery-point")))
			})
			nd.scrub()
			if c.advance(2 * time.Minute); nd.unfit {
				t.Fatalf("damage: %+v", nd.p.Damage())
			}
			if got := nd.values(); !maps.Equal(got, want) {
				t.Errorf("%d of %d records", len(got), len(want))
			}
		})
	}
}

// Without a summary such an offset can't be mended. The damage must stay known until a restore.
func TestARaisedOffsetWithoutASummaryIsDamage(t *testing.T) {
	c, nd := compactedReplica(t, 130, 0)
	nd.clean()
	c.advance(10 * time.Second)
	name, at := nd.position(6)
	backup := nd.backUp(name)
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(nd.fs.FlipBit(name, at+7, 4), disk.Remove(path.Join(path.Dir(name), "recovery-point")),
			disk.Remove(path.Join(path.Dir(name), "segment-summaries")))
	})
	for i := range 2 {
		nd.scrub()
		if c.advance(2 * time.Minute); !nd.unfit || len(nd.backUp(name)) != len(backup) {
			t.Fatalf("start %d: %d of %d bytes, damage: %+v", i, len(nd.backUp(name)), len(backup), nd.p.Damage())
		}
		c.restartWith(func(vfs.FS) error { return nil })
	}
	wantRestored(c, name, backup)
}

// The first header behind the checkpoint is damaged, in a file that is sealed and flushed. No
// record is lost, so no repair follows. The start must not leave these bytes in the file.
func TestADamagedHeaderBehindTheCheckpointIsCut(t *testing.T) {
	c, nd := compactedReplica(t, 5, 30)
	if _, err := nd.p.current().Flush(); err != nil {
		t.Fatal(err)
	}
	name, at := nd.position(5)
	c.restartWith(func(vfs.FS) error { return nd.fs.FlipBit(name, at+16, 3) })
	c.advance(2 * time.Minute)
	nd.scrub()
	wantCompaction(c)
}
