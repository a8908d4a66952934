package partition

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// These tests use a damaged file before a scrubber has read it.

// Retention must not take the age of a segment from a time index that has changed on the disk. The
// leader would have all replicas delete the records.
func TestADamagedTimeIndexDeletesNoRecords(t *testing.T) {
	for _, cut := range []bool{false, true} {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		nd, now := c.nodes[0], c.clk.Now()
		c.cfg.Segment.IndexIntervalBytes = 200
		for i := range 100 {
			at := now
			if i < 10 {
				at = now.Add(-48 * time.Hour)
			}
			c.send(batchSpec{ts: at.UnixMilli()})
			c.flow()
		}
		c.flushAll()
		name := path.Join(nd.p.current().Dir(), "00000000000000000000.timeindex")
		nd.down(1, true)
		b, err := vfs.ReadFile(nd.fs, name, 1<<20)
		if err != nil || len(b) < 24 {
			t.Fatal(len(b), err)
		}
		if cut {
			b = b[:12]
		} else {
			b[len(b)-10] ^= 1 // 35 years earlier
		}
		if err := vfs.WriteFileAtomic(nd.fs, name, b); err != nil {
			t.Fatal(err)
		}
		c.cfg.Segment.RetentionAge = 24 * time.Hour
		nd.open()
		c.elect(0, false)
		for range 6 {
			c.clk.Advance(time.Minute)
			c.settle()
			c.flow()
		}
		if start := c.nodes[1].p.LogStart(); start != 0 {
			t.Errorf("cut short: %v: the other replica has deleted the records below %d", cut, start)
		}
	}
}

// The list of a segment's aborted transactions has changed on the disk. Compaction must not let
// the aborted record replace the committed one. Consumers must not get it from the process that
// wrote the list.
func TestADamagedTransactionIndexCommitsNothing(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		x := &coordinator{number: 1}
		c := newCluster(t, 1, func(c *cluster) {
			c.join = x.join
			c.cfg.Compaction = Compaction{Enabled: true, Only: true}
		})
		c.elect(0, false)
		nd := c.nodes[0]
		c.write("key", []byte("committed"))
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, 0, true
		batch, err := b.Add(1_700_000_000_000, []byte("key"), []byte("aborted")).Build()
		if err != nil {
			t.Fatal(err)
		}
		nd.p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
		c.flow()
		if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
		}
		c.advance(10 * time.Second)
		name := path.Join(nd.p.current().Dir(), "00000000000000000000.txnindex")
		if err := nd.fs.FlipBit(name, 9, 1); err != nil { // the producer's id
			t.Fatal(err)
		}
		if restarted {
			nd.crash(1, true)
			c.elect(0, false)
		} else {
			res, err := nd.p.Fetch(FetchRequest{MaxBytes: 1 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
			if err != nil || len(res.Aborted) != 1 || res.Aborted[0].ProducerID != 5 {
				t.Errorf("a consumer is told that %+v were aborted, %v", res.Aborted, err)
			}
		}
		nd.clean()
		if got := nd.values(); got[0] != "key=committed" || got[1] != "" {
			t.Errorf("restarted: %v: compaction has left %q and %q", restarted, got[0], got[1])
		}
	}
}

// The offset of a batch has changed in a compacted segment. A replica that catches up must not copy
// it: its summary would count the wrong offset as right, and compacted logs are not compared.
func TestAChangedOffsetIsNotCopiedToAnotherReplica(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
		c.write("k", fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	l.clean()
	c.advance(10 * time.Second)
	want := l.values()
	l.flipOffset(40)
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	for _, nd := range c.nodes {
		nd.scrub()
		c.advance(10 * time.Second)
		got := nd.values()
		for off, v := range want {
			if off >= 15 && got[off] != v { // the follower has not compacted its own records
				t.Errorf("node %d has %.12q at offset %d, not %.12q", nd.id, got[off], off, v)
			}
		}
	}
}

// keepsRecords restarts the leader after damage, and lets retention run with an age of one day.
func (c *cluster) keepsRecords(damage func(fs *vfs.Mem, segment string)) {
	c.t.Helper()
	c.flushAll()
	nd := c.nodes[0]
	segment := path.Join(nd.p.current().Dir(), "00000000000000000000")
	nd.down(1, true)
	damage(nd.fs, segment)
	c.cfg.Segment.RetentionAge = 24 * time.Hour
	nd.open()
	c.elect(0, false)
	for range 6 {
		c.clk.Advance(time.Minute)
		c.settle()
		c.flow()
	}
	if start := c.nodes[1].p.LogStart(); start != 0 {
		c.t.Errorf("the other replica has deleted the records below %d", start)
	}
}

// The time index has lost the entries of young records, and the segment ends with old ones.
func TestACutTimeIndexDeletesNoRecordsBetweenOldOnes(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.IndexIntervalBytes = 200 })
	c.elect(0, false)
	for i := range 100 {
		at := c.clk.Now()
		if i < 10 || i >= 20 {
			at = at.Add(-48 * time.Hour)
		}
		c.send(batchSpec{ts: at.UnixMilli()})
		c.flow()
	}
	c.keepsRecords(func(fs *vfs.Mem, segment string) {
		b, err := vfs.ReadFile(fs, segment+".timeindex", 1<<20)
		if err != nil || len(b) != 24 {
			t.Fatal(len(b), err)
		}
		if err := vfs.WriteFileAtomic(fs, segment+".timeindex", b[:12]); err != nil {
			t.Fatal(err)
		}
	})
}

// The time in the header of a segment's only young batch has changed. The sound time index must
// not be rebuilt from that header.
func TestAChangedTimeInAHeaderDeletesNoRecords(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.TimestampType = LogAppendTime })
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	c.clk.Advance(48 * time.Hour)
	c.settle()
	c.send(batchSpec{})
	c.flow()
	c.send(batchSpec{value: strings.Repeat("x", 4<<10)}) // begins the next segment
	c.flow()
	_, at := c.nodes[0].position(1)
	c.keepsRecords(func(fs *vfs.Mem, segment string) {
		if err := fs.FlipBit(segment+".log", at+37, 0); err != nil { // 35 years earlier
			t.Fatal(err)
		}
	})
}

// A marker has lost the bit that makes it a control batch. Its transaction must stay aborted,
// whether its segment has a transaction index or not.
func TestADamagedMarkerCommitsNothing(t *testing.T) {
	for _, around := range []int{0, 30} {
		x := &coordinator{number: 1}
		c := newCluster(t, 1, func(c *cluster) {
			c.join = x.join
			c.cfg.Compaction = Compaction{Enabled: true, Only: true}
		})
		c.elect(0, false)
		nd := c.nodes[0]
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, 0, true
		batch, err := b.Add(1_700_000_000_000, []byte("key"), []byte("aborted")).Build()
		if err != nil {
			t.Fatal(err)
		}
		nd.p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
		c.flow()
		fill := func() {
			for i := range around {
				c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
			}
		}
		fill()
		if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
			t.Fatal(err)
		}
		fill()
		c.advance(10 * time.Second)
		name, at := nd.position(int64(1 + around))
		if err := nd.fs.FlipBit(name, at+22, 5); err != nil {
			t.Fatal(err)
		}
		nd.crash(1, true)
		c.elect(0, false)
		if pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now()); err == nil {
			_, _ = pass.Step(1 << 20) // finds the damage in a sealed segment
			pass.Abort()
		}
		res, err := nd.p.Fetch(FetchRequest{MaxBytes: 1 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
		if err == nil && len(res.Records) > 0 && len(res.Aborted) == 0 {
			t.Errorf("%d batches around the marker: a consumer gets the aborted record", around)
		}
	}
}

// A follower that can't keep up with retention takes one full copy after another. If the scrubber
// began again with each, it would never reach the node's other partitions.
func TestAFullCopyEndsTheScrubbersPass(t *testing.T) {
	c := behindLogStart(t)
	f := c.nodes[1]
	s := f.p.Scrub()
	if out, err := s.Step(1); err != nil || out.Done {
		t.Fatalf("%+v, %v", out, err)
	}
	for range 20 {
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		if out, err := s.Step(1); err != nil {
			t.Fatal(err)
		} else if out.Done {
			return
		}
		c.fill(20)
		c.leader.p.DeleteRecords(c.leader.p.HighWatermark()-30, func(int64, error) {})
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
	t.Error("the pass does not end")
}
