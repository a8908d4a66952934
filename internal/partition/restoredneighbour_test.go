package partition

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// compactedFiles is an only replica with compacted files, and their backups.
type compactedFiles struct {
	*cluster
	nd      *node
	bases   []int64
	names   []string
	backups [][]byte
	want    map[int64]string
}

// newCompactedFiles writes behind more batches after the checkpoint.
func newCompactedFiles(t *testing.T, behind int) *compactedFiles {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	f := &compactedFiles{cluster: c, nd: c.nodes[0]}
	for i := range 110 {
		key := fmt.Sprint(i)
		if i%10 == 5 {
			key = "often"
		}
		c.write(key, make([]byte, 100))
	}
	c.advance(10 * time.Second)
	f.nd.clean()
	c.write("last", nil)
	c.advance(10 * time.Second)
	l := f.nd.p.current()
	f.bases = l.Bases(0, l.EndOffset())
	for i := range behind {
		c.write(fmt.Sprint("behind", i), make([]byte, 100))
	}
	if _, err := l.Flush(); err != nil || len(f.bases) < 5 || l.CleanPoint().Holes < f.bases[3] {
		t.Fatalf("%v, files %v, %+v", err, f.bases, l.CleanPoint())
	}
	for _, base := range f.bases {
		name := path.Join(l.Dir(), fmt.Sprintf("%020d.log", base))
		f.names, f.backups = append(f.names, name), append(f.backups, f.nd.backUp(name))
	}
	f.want = f.nd.values()
	return f
}

// goOn makes the node rewrite segment-summaries. It writes and flushes more records, deletes the
// last segment file, and restarts the node.
func (f *compactedFiles) goOn() {
	for range 30 {
		f.write("more", make([]byte, 100))
	}
	if _, err := f.nd.p.current().Flush(); err != nil {
		f.t.Fatal(err)
	}
	bases := f.nd.p.current().Bases(0, 1<<40)
	last := path.Join(path.Dir(f.names[0]), fmt.Sprintf("%020d.log", bases[len(bases)-1]))
	f.restartWith(func(disk vfs.FS) error { return disk.Remove(last) })
	f.advance(10 * time.Second)
	f.nd.scrub()
	f.advance(10 * time.Second)
}

func (f *compactedFiles) restore(i int) {
	f.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, f.names[i], f.backups[i]) })
	for range 3 {
		f.advance(time.Minute)
	}
}

func (f *compactedFiles) damagedAt(offset int64) (found bool) {
	for _, d := range f.nd.p.Damage() {
		found = found || d.From <= offset && offset < d.To
	}
	return found
}

// Neighbours are lost, and all but one are restored. Its records must not pass for compacted ones.
func TestALostFileStaysLostWhenItsNeighboursAreRestored(t *testing.T) {
	for _, c := range []struct {
		name                string
		first, last, behind int // last is -1 for the file that holds the checkpoint
		cutFirst            bool
	}{
		{name: "in the middle", first: 1, last: 2},
		{name: "at the front", first: 0, last: 2},
		{name: "at the end", first: 1, last: -1},
		{name: "at the end, behind a cut file", first: 1, last: -1, cutFirst: true},
		{name: "up to the checkpoint", first: 1, last: -1, behind: 40},
		{name: "up to the checkpoint, behind a cut file", first: 1, last: -1, behind: 40, cutFirst: true},
		{name: "all", first: 0, last: -1},
		{name: "all up to the checkpoint", first: 0, last: -1, behind: 40},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newCompactedFiles(t, c.behind)
			if c.last < 0 {
				c.last = len(f.names) - 1
			}
			f.restartWith(func(disk vfs.FS) (err error) {
				for i := c.first; i <= c.last; i++ {
					err = errors.Join(err, disk.Remove(f.names[i]))
				}
				if b := f.backups[c.first]; c.cutFirst {
					err = errors.Join(err, vfs.WriteFileAtomic(disk, f.names[c.first], b[:batchStart(b, len(b)/2)]))
				}
				return err
			})
			f.advance(10 * time.Second)
			f.goOn()
			late := c.first + 1
			if c.cutFirst {
				late = c.first
			}
			for i := c.first; i <= c.last; i++ {
				if i != late {
					f.restore(i)
				}
			}
			if at := f.bases[late+1] - 2; !f.damagedAt(at) {
				t.Fatalf("offset %d of the files %v is not damaged: %+v", at, f.bases, f.nd.p.Damage())
			}
			f.restore(late)
			f.wantAll()
		})
	}
}

func (f *compactedFiles) wantAll() {
	f.t.Helper()
	if f.nd.scrub(); len(f.nd.p.Damage()) > 0 {
		f.t.Fatalf("still damaged: %+v", f.nd.p.Damage())
	}
	got := f.nd.values()
	maps.DeleteFunc(got, func(offset int64, _ string) bool { _, old := f.want[offset]; return !old })
	if !maps.Equal(got, f.want) {
		f.t.Errorf("%d of %d records", len(got), len(f.want))
	}
}

// The emptied file must not get a summary that refutes the backup.
func TestARestoredFileIsEmptiedAndRestoredAgain(t *testing.T) {
	f := newCompactedFiles(t, 0)
	f.restartWith(func(disk vfs.FS) error { return disk.Remove(f.names[1]) })
	f.goOn()
	f.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, f.names[1], nil) })
	f.nd.scrub()
	f.advance(2 * time.Minute)
	f.restore(1)
	f.wantAll()
}

// Two active files are lost in turn. The first one's backup also has the second one's offsets, so
// the damage ends with it. The second one's backup reaches into the third file.
func TestAFileIsRestoredAfterAnotherHasFilledItsPlace(t *testing.T) {
	c, nd := onlyReplica(t, 30, 5)
	first, _ := nd.position(29)
	firstBackup := nd.backUp(first)
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(first) })
	c.advance(10 * time.Second)
	for range 3 {
		c.write("k", make([]byte, 100))
	}
	second := path.Join(path.Dir(first), fmt.Sprintf("%020d.log", 30))
	secondBackup := nd.backUp(second)
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(second) })
	if nd.restore(first, firstBackup); nd.unfit {
		t.Fatalf("damage: %+v", nd.p.Damage())
	}
	wantRestored(c, second, secondBackup)
}
