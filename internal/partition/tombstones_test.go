package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// deleteKey writes a record, its tombstone and enough to seal their segments, on all replicas.
func (c *cluster) deleteKey(key string) {
	c.t.Helper()
	c.write(key, []byte("old"))
	for i := range 30 { // they stay, so that the tombstone is in another segment
		c.write(fmt.Sprint("stays", key, i), make([]byte, 100))
	}
	c.write(key, nil)
	for range 30 {
		c.write("k", make([]byte, 100))
	}
	c.flow()
	c.advance(10 * time.Second)
}

// Each pass over a busy topic meets new tombstones, so that the time of the youngest never comes.
// The older ones must go all the same.
func TestOldTombstonesGoWhileNewOnesCome(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		c := newCluster(t, replicas, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, DeleteRetention: 5 * time.Minute}
		})
		c.elect(0, false)
		for i := range 4 {
			c.deleteKey(fmt.Sprint("gone", i))
			c.cleanedByAll()
		}
		for _, nd := range c.nodes {
			if nd.has("gone0=") || !nd.has("gone1=") {
				t.Errorf("node %d of %d has the expired tombstone: %v, the next one: %v", nd.id, replicas, nd.has("gone0="), nd.has("gone1="))
			}
		}
	}
}

// A coordinator's load reads a record just before a pass removes it. The other replica must keep
// the tombstone until the load ends, because a repair may take the rest of the log from there.
func TestARepairDuringAPauseRemovesNoTombstone(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	const tombstone = 31
	f.clean()
	resume := l.p.PauseCompaction()
	l.clean() // the pass that was under way
	c.advance(3 * time.Minute)
	f.clean()
	l.damageAt(tombstone)
	c.advance(10 * time.Second)
	if got := l.values()[tombstone]; got != "gone=" || len(l.p.Damage()) > 0 {
		t.Fatalf("after the repair the tombstone's offset has %q; damage: %+v", got, l.p.Damage())
	}
	resume()
	c.cleanedByAll()
	c.cleanedByAll()
	if l.has("gone=") || f.has("gone=") {
		t.Error("the tombstone stays after the pause")
	}
}

// A follower has a record that the leader has deleted. The tombstone stays until the follower has
// caught up and removed the record as well, however long that takes.
func TestATombstoneStaysUntilAllReplicasHaveRemovedTheRecord(t *testing.T) {
	long.OneThread(t)
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	c.write("gone", []byte("old"))
	f.apply()
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.advance(10 * time.Second)
	for range 3 {
		l.clean()
		c.advance(24 * time.Hour)
	}
	if l.has("gone=old") || !l.has("gone=") {
		t.Fatalf("the leader has %v", l.values())
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if g := f.p.current().Number; g != 0 {
		t.Errorf("the follower has fetched everything again, into generation %d", g)
	}
	c.cfg.Segment.SegmentAge = 7 * 24 * time.Hour
	c.advance(2 * time.Minute) // ends the segment with the fetched tombstone
	c.cleanedByAll()
	if f.has("gone=old") {
		t.Error("the follower still has the record")
	}
	for _, nd := range c.nodes {
		if st, ok := nd.p.CleanState(c.clk.Now()); !ok || !st.Due {
			t.Errorf("node %d: nothing says that the tombstone may go: %+v", nd.id, st)
		}
		if done := nd.clean(); done.Tombstones != 1 {
			t.Errorf("node %d: %+v", nd.id, done)
		}
	}
}

// A replica that repairs itself from one that has compacted less may have a deleted record again.
// Its earlier answers then no longer count.
func TestARepairedReplicaHoldsUpTombstonesAgain(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	at := c.leader.p.EndOffset()
	c.write("gone", []byte("old"))
	for i := range 30 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	c.advance(10 * time.Second)
	f.clean()
	c.advance(2 * time.Minute) // the leader knows that the follower has compacted
	f.damageAt(at + 1)
	c.advance(time.Minute)
	if len(f.p.Damage()) > 0 || !f.has("gone=old") {
		t.Fatalf("the repair has not brought the deleted record back: %+v", f.p.Damage())
	}
	l.clean()
	c.advance(5 * time.Minute)
	if done := l.clean(); done.Tombstones > 0 {
		t.Error("the leader has removed the tombstone, and the follower still has the record")
	}
	c.cleanedByAll()
	if f.has("gone=old") {
		t.Error("the follower still has the record")
	}
}

// A pass that finds nothing to remove does not delay the tombstones that come after it.
func TestTombstonesGoSoonAfterAPassThatChangedNothing(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.RequireKeys = true
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.01}
		c.cfg.Segment.SegmentAge = time.Millisecond
	})
	c.elect(0, false)
	l := c.nodes[0]
	clean := func() (passes int) {
		for range 3 {
			c.advance(time.Minute + 10*time.Second)
			if st, ok := l.p.CleanState(c.clk.Now()); ok && st.Due {
				l.clean()
				passes++
			}
		}
		return passes
	}
	c.write("a", []byte("stays"))
	if clean() == 0 {
		t.Fatal("the first record was not looked at")
	}
	c.write("b", nil)
	c.write("c", []byte("stays"))
	clean()
	if got := l.values(); len(got) != 2 {
		t.Fatalf("the tombstone is still there: %v", got)
	}
}

// A follower was away for longer than delete.retention.ms, and fetches a tombstone whose time is
// over on the leader. It serves the deleted record until its own pass, so its consumers need the
// whole time from then on.
func TestAFetchedTombstoneGetsItsFullTime(t *testing.T) {
	const retention = 20 * time.Minute
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, DeleteRetention: retention}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	seal := func() {
		for range 60 {
			c.write("k", make([]byte, 100))
		}
		c.advance(10 * time.Second)
	}
	c.write("gone", []byte("old"))
	f.apply()
	c.write("gone", nil)
	seal()
	l.clean()
	c.advance(retention)

	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.elect(1, false)
	seal()
	if !f.has("gone=old") {
		t.Fatal("no consumer can read the deleted record")
	}
	c.cleanedByAll()
	c.cleanedByAll()
	if !f.has("gone=") {
		t.Fatal("the tombstone went two minutes after its record")
	}
	c.advance(retention)
	if f.clean(); f.has("gone=") {
		t.Error("the tombstone stays after its time")
	}
}

// The same holds for a fetched marker, whose aborted record the follower still has.
func TestAFetchedMarkerGetsItsFullTime(t *testing.T) {
	const retention = 20 * time.Minute
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, Only: true, DeleteRetention: retention}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.sendTxn(batchSpec{producer: 5, value: "x"})
	c.flow()
	f.down(1, true)
	beforeMarker := c.lastIndex()
	marker, err := c.end(Ending{ProducerID: 5, Number: x.number})
	if err != nil {
		t.Fatal(err)
	}
	x.number++
	c.sendTxn(batchSpec{producer: 5, seq: 1, value: "y"}) // a producer's last batch would stay
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: x.number}); err != nil {
		t.Fatal(err)
	}
	c.writeLasting(60)
	c.applyAndCompact(l)
	c.advance(retention)

	f.open()
	if err := f.tryApply(beforeMarker); err != nil {
		t.Fatal(err)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.writeLasting(60)
	if c.applyAndCompact(); !f.has("k=x") {
		t.Fatal("the follower lacks the aborted record")
	}
	c.cleanedByAll()
	c.cleanedByAll()
	if f.values()[marker] == "" {
		t.Fatal("the marker went two minutes after its record")
	}
	c.advance(retention)
	if f.clean(); f.values()[marker] != "" {
		t.Error("the marker stays after its time")
	}
}

// A repair makes the end of a quiet log dirty again, far below min.cleanable.dirty.ratio. All
// replicas must remove their tombstones all the same, also if that takes several passes.
func TestTombstonesOfAQuietLogExpireAfterARepair(t *testing.T) {
	for _, keyBytes := range []int64{1 << 16, 16 * compact.EntryBytes} {
		c := newCluster(t, 3, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.5, DeleteRetention: time.Hour}
		})
		c.elect(0, false)
		for i := range 300 {
			c.write(fmt.Sprint("stays", i), make([]byte, 100))
		}
		c.deleteKey("gone")
		for _, nd := range c.nodes {
			nd.clean()
		}
		c.nodes[1].damageAt(290)
		c.advance(10 * time.Second)
		for range 20 {
			c.leap(time.Hour)
			for _, nd := range c.nodes {
				nd.cleanIfDue(keyBytes)
			}
		}
		for _, nd := range c.nodes {
			if st, ok := nd.p.CleanState(c.clk.Now()); !ok || st.Due || nd.has("gone=") {
				t.Errorf("%d bytes for keys, node %d: %+v; the tombstone stays: %v", keyBytes, nd.id, st, nd.has("gone="))
			}
		}
	}
}

// A copy puts compacted records into the active segment. The tombstones among them must not wait
// for segment.ms, on any replica.
func TestTombstonesOfAQuietLogExpireAfterACopy(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentAge = 7 * 24 * time.Hour
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.5, DeleteRetention: time.Hour}
	})
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	c.writeStamped(now, "gone", []byte("old"))
	c.writeStamped(now, "gone", nil)
	for c.leader.p.current().State().ClosedEnd == 0 {
		c.writeStamped(now, "k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	c.leader.clean()
	c.nodes[2].catchUp()
	c.flow()
	for range 10 {
		c.leap(time.Hour)
		for _, nd := range c.nodes {
			nd.cleanIfDue(1 << 16)
		}
	}
	for _, nd := range c.nodes {
		if st, ok := nd.p.CleanState(c.clk.Now()); !ok || st.Due || nd.has("gone=") {
			t.Errorf("node %d: %+v; the tombstone stays: %v", nd.id, st, nd.has("gone="))
		}
	}
}

// cleanIfDue runs one pass if the cleaner would.
func (nd *node) cleanIfDue(keyBytes int64) {
	nd.c.t.Helper()
	if st, ok := nd.p.CleanState(nd.c.clk.Now()); !ok || !st.Due {
		return
	}
	pass, err := nd.p.Clean(compact.NewOffsetMap(keyBytes), nd.c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 20)
	}
	if err != nil {
		nd.c.t.Fatal(err)
	}
}
