package partition

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// backUp returns the contents of a file.
func (nd *node) backUp(name string) []byte {
	nd.c.t.Helper()
	b, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		nd.c.t.Fatal(err)
	}
	return b
}

// restartWith restarts the only replica after a change of its files. No background work runs.
func (c *cluster) restartWith(change func(disk vfs.FS) error) {
	c.t.Helper()
	nd := c.nodes[0]
	nd.down(1, true)
	if err := change(nd.fs); err != nil {
		c.t.Fatal(err)
	}
	nd.open()
	c.elect(0, false)
}

// servesAsCommitted says whether a consumer gets the record at an offset as a committed one.
func (nd *node) servesAsCommitted(offset int64) bool {
	res, err := nd.p.Fetch(FetchRequest{Offset: offset, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
	return err == nil && len(res.Aborted) == 0 && lastOffset(nd.c.t, res.Records) == offset
}

// The active file is lost or cut, and the log goes on in a new one at the checkpoint's end. The
// restored file also has the batches behind the checkpoint, which must disturb no reader.
func TestARestoredFileThatReachesIntoTheNextOne(t *testing.T) {
	for _, before := range []int{0, 25} {
		for _, left := range []int{0, 200} { // bytes of the file
			t.Run(fmt.Sprint(before, left), func(t *testing.T) { restoreALongerFile(t, before, left) })
		}
	}
}

func restoreALongerFile(t *testing.T, before, left int) {
	x := &coordinator{number: 1}
	c := newCluster(t, 1, func(c *cluster) { c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	fill := func(n int) {
		for range n {
			c.write(fmt.Sprint(nd.p.HighWatermark()), make([]byte, 100))
		}
	}
	fill(before)
	first := nd.p.HighWatermark()
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	fill(2)
	c.advance(10 * time.Second)
	fill(3)
	want := nd.values()
	name, _ := nd.position(first)
	backup := nd.backUp(name)
	c.restartWith(func(disk vfs.FS) error {
		if left == 0 {
			return disk.Remove(name)
		}
		return vfs.WriteFileAtomic(disk, name, backup[:left])
	})
	c.advance(10 * time.Second)
	nd.restore(name, backup)
	for range 2 {
		if err := nd.fetchCommitted(first); err != nil || nd.servesAsCommitted(first) {
			t.Fatalf("a reader of committed records: %v", err)
		}
		if _, _, _, err := nd.p.ListOffset(context.Background(), 0, -1, false); err != nil {
			t.Fatalf("a lookup by time: %v", err)
		}
		nd.scrub()
		if got := nd.values(); !maps.Equal(got, want) || nd.unfit {
			t.Fatalf("%d of %d records; damage: %+v", len(got), len(want), nd.p.Damage())
		}
		c.advance(10 * time.Second)
		c.restartWith(func(vfs.FS) error { return nil })
	}
	if done := nd.clean(); done.Records != 1 {
		t.Errorf("compaction: %+v", done)
	}
}
