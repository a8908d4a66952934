package partition

import (
	"errors"
	"fmt"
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
