package partition

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// abortedThenCommitted returns a cluster whose log begins with two transactions of one producer: a
// record, an abort marker, a record and a commit marker. The follower has compacted once.
func abortedThenCommitted(t *testing.T) (c *cluster, leader *node) {
	x := &coordinator{number: 1}
	c = newCluster(t, 2, func(c *cluster) {
		c.join = x.join
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	for seq, commit := range []bool{false, true} {
		c.sendTxn(batchSpec{producer: 5, seq: int32(seq), value: "x"})
		c.flow()
		if _, err := c.end(Ending{ProducerID: 5, Number: x.number, Commit: commit}); err != nil {
			t.Fatal(err)
		}
		x.number++
	}
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
	}
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.nodes[1].clean()
	return c, c.nodes[0]
}

// cleanTwice removes aborted records, and then their markers.
func (nd *node) cleanTwice() {
	for range 2 {
		nd.clean()
		nd.c.advance(time.Minute)
	}
}

// slowFetch fetches the log's first committed records, and calls meanwhile during the read. first
// is the offset of the first batch in the answer.
func (nd *node) slowFetch(meanwhile func()) (res FetchResult, first int64) {
	nd.c.t.Helper()
	fetch := func() {
		var err error
		res, err = nd.p.Fetch(FetchRequest{MaxBytes: 400, Committed: true, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		h, bad := record.ParseHeader(res.Records)
		if first = h.BaseOffset; err != nil || bad != nil {
			nd.c.t.Fatal(err, bad)
		}
	}
	fetch() // loads the indexes
	reads := 0
	onRead := func(f func()) {
		nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if op == vfs.OpRead && path.Ext(name) == ".log" {
				f()
			}
		})
	}
	onRead(func() { reads++ })
	fetch()
	onRead(func() {
		if reads--; reads == 0 { // the last one
			nd.fs.SetHook(nil)
			meanwhile()
		}
	})
	fetch()
	return res, first
}

// A repair brings an abort marker back while a fetch reads the old file. A client that is told of
// that transaction, and does not get its marker, drops the producer's committed records.
func TestAFetchDuringARepairNamesNoAbortWithoutItsMarker(t *testing.T) {
	c, l := abortedThenCommitted(t)
	l.cleanTwice()
	if _, ok := l.values()[1]; ok {
		t.Fatal("the abort marker is still there")
	}
	// A damaged length leaves the segment's offsets unconfirmed, so the repair fetches all batches.
	front, err := l.p.current().Read(0, 8, 1<<20, nil)
	if err == nil {
		err = l.fs.FlipBit(path.Join(l.p.current().Dir(), "00000000000000000000.log"), int64(len(front))+8, 6)
	}
	if err != nil {
		t.Fatal(err)
	}
	l.scrub()
	res, first := l.slowFetch(func() { c.advance(10 * time.Second) })
	if len(res.Aborted) != 1 || len(l.p.Damage()) > 0 {
		t.Fatalf("the repair has not brought the marker back: %+v, %+v", res.Aborted, l.p.Damage())
	}
	if first != res.Aborted[0].Last {
		t.Errorf("the answer names %+v, and begins with the committed batch at %d", res.Aborted, first)
	}
}

// Compaction removes an aborted record and its marker while a fetch reads the old file.
func TestAFetchDuringCompactionShowsNoAbortedRecord(t *testing.T) {
	_, l := abortedThenCommitted(t)
	res, first := l.slowFetch(l.cleanTwice)
	if _, ok := l.values()[1]; ok {
		t.Fatal("the abort marker is still there")
	}
	if first == 0 && len(res.Aborted) == 0 {
		t.Error("the answer has the aborted record, and names no aborted transaction")
	}
}
