package partition

import (
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// nodeCopy is a backup of a node.
type nodeCopy struct {
	fs *vfs.Mem
	cp wal.Checkpoint
}

// copyStopped stops a node, copies it, and starts it again.
func (nd *node) copyStopped() nodeCopy {
	nd.c.advance(10 * time.Second)
	nd.flush()
	nd.down(0, true)
	saved := nodeCopy{nd.fs.CrashClone(0), nd.cp}
	nd.open()
	return saved
}

// restoreCopy starts a node from its copy, as docs/offline-backups.md says for copies of different moments.
func (nd *node) restoreCopy(saved nodeCopy) {
	nd.c.t.Helper()
	nd.down(0, true)
	nd.fs, nd.cp, nd.restored = saved.fs.CrashClone(0), saved.cp, true
	nd.open()
	nd.restored = false
}

// compactFully runs passes on all replicas until tombstones and markers are gone.
func (c *cluster) compactFully() {
	for range 30 { // they seal the segment
		c.write("filler", make([]byte, 100))
	}
	c.flow()
	c.advance(10 * time.Second)
	for range 3 {
		c.cleanedByAll()
	}
}

// copiesOfDifferentMoments returns a copy of each node. That of the last node has a record and an
// open transaction. Before the others were made, the record was deleted, the transaction aborted,
// and compaction removed the tombstone and the marker.
func copiesOfDifferentMoments(t *testing.T, nodes int) (*cluster, []nodeCopy) {
	c := newCluster(t, nodes, func(c *cluster) {
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
		c.join = (&coordinator{number: 1}).join
	})
	c.elect(0, false)
	c.write("gone", []byte("old"))
	c.write("k", []byte("committed"))
	c.sendTxn(batchSpec{producer: 7, value: "aborted"})
	c.flow()
	copies := make([]nodeCopy, nodes)
	copies[nodes-1] = c.nodes[nodes-1].copyStopped()
	c.elect(0, false)
	if _, err := c.end(Ending{ProducerID: 7, Number: 1}); err != nil {
		t.Fatal(err)
	}
	c.write("gone", nil)
	c.compactFully()
	if left := c.leader.values(); left[1] != "k=committed" || c.leader.has("gone=") {
		t.Fatalf("compaction has left %v", left)
	}
	for i := range nodes - 1 {
		copies[i] = c.nodes[i].copyStopped()
	}
	return c, copies
}

// A replica from an earlier copy has missed a tombstone and an abort marker that no replica has any
// more. With a delta it would keep the deleted and the aborted record, and its compaction would
// drop the committed one. The step in docs/offline-backups.md makes it fetch a full copy, also if the later
// replicas have compacted or restarted since, and from a leader other than the first.
func TestAnEarlierCopyBringsNoRecordBack(t *testing.T) {
	c, copies := copiesOfDifferentMoments(t, 3)
	early := c.nodes[2]
	for leader := range 2 { // the same copies are restored twice
		for i, nd := range c.nodes {
			nd.restoreCopy(copies[i])
		}
		c.elect(0, false)
		for range 2 * leader {
			c.cleanedByAll()
			c.nodes[1].crash(1, true)
		}
		c.elect(leader, false)
		early.catchUp()
		c.compactFully()
		for _, nd := range c.nodes {
			if got := nd.values(); got[0] != "" || got[1] != "k=committed" || got[2] != "" {
				t.Fatalf("restore %d: node %d has %q, %q, %q", leader, nd.id, got[0], got[1], got[2])
			}
			if at := nd.p.current().State(); at.Horizon != 0 || len(nd.p.Damage()) > 0 {
				t.Errorf("restore %d: node %d has %+v, damage %+v", leader, nd.id, at, nd.p.Damage())
			}
		}
	}
}

// The same step does no harm to an only replica: the gaps of compaction are no damage, and
// compaction goes on.
func TestAnOnlyReplicaMayCountAsRestored(t *testing.T) {
	c, _ := copiesOfDifferentMoments(t, 1)
	nd := c.nodes[0]
	for range 2 { // the second copy is one of the restored node
		before := nd.values()
		nd.restoreCopy(nd.copyStopped())
		c.elect(0, false)
		nd.scrub()
		if got := nd.values(); !maps.Equal(got, before) || len(nd.p.Damage()) > 0 {
			t.Fatalf("%v was %v; damage %+v", got, before, nd.p.Damage())
		}
	}
	c.write("k", nil)
	c.compactFully()
	if at := nd.p.current().State(); at.Horizon != 0 || nd.has("k=committed") || nd.has("k=") {
		t.Errorf("%+v, records %v", at, nd.values())
	}
}
