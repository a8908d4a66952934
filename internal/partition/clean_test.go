package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
)

// compactedCluster returns two replicas of a compacted topic, of which the second has only applied
// the first batches.
func compactedCluster(t *testing.T) *cluster {
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.RequireKeys = true
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1}
	})
	c.elect(0, false)
	c.fill(5)
	c.nodes[1].apply()
	return c
}

// write commits a batch of one record that only the leader applies; a nil value is a tombstone.
func (c *cluster) write(key string, value []byte) {
	c.t.Helper()
	c.writeStamped(1_700_000_000_000, key, value)
}

// writeStamped is write with the record's timestamp.
func (c *cluster) writeStamped(timestamp int64, key string, value []byte) {
	c.t.Helper()
	b := record.NewBuilder()
	b.Add(timestamp, []byte(key), value)
	out, err := b.Build()
	if err != nil {
		c.t.Fatal(err)
	}
	r := &result{}
	c.leader.p.Produce(out, r.done)
	c.propose(false)
	c.commit()
	c.leader.apply()
	if r.n != 1 || r.res.Err != nil {
		c.t.Fatalf("%+v", r)
	}
}

// clean compacts a node's replica as far as possible.
func (nd *node) clean() compact.Progress {
	nd.c.t.Helper()
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), nd.c.clk.Now())
	if err != nil {
		nd.c.t.Fatal(err)
	}
	for {
		done, err := pass.Step(1 << 10)
		if err != nil {
			nd.c.t.Fatal(err)
		}
		if done {
			return pass.Progress()
		}
	}
}

// values reads a replica at every offset from its log start on, and returns the records by offset.
func (nd *node) values() map[int64]string {
	nd.c.t.Helper()
	out := map[int64]string{}
	hw := nd.p.HighWatermark()
	for at := nd.p.LogStart(); at < hw; at++ {
		b, _, err := nd.p.current().ReadNext(at, hw, 1, false, nil)
		if err != nil || len(b) == 0 {
			nd.c.t.Fatalf("node %d at offset %d of %d: %d bytes, %v", nd.id, at, hw, len(b), err)
		}
		err = record.Each(b, func(h record.Header, b []byte) error {
			if h.LastOffset() < at {
				return fmt.Errorf("a batch up to %d for offset %d", h.LastOffset(), at)
			}
			return record.Records(b, 1<<20, func(r record.Record) error {
				out[h.BaseOffset+int64(r.OffsetDelta)] = string(r.Key) + "=" + string(r.Value)
				return nil
			})
		})
		if err != nil {
			nd.c.t.Fatal(err)
		}
	}
	return out
}

func TestNoPassIsDueWhileCompactionIsPaused(t *testing.T) {
	c := compactedCluster(t)
	c.fill(80)
	c.advance(10 * time.Second)
	p := c.nodes[0].p
	for _, resume := range []func(){p.PauseCompaction(), p.PauseCompaction()} {
		if st, ok := p.CleanState(c.clk.Now()); ok {
			t.Fatalf("during a pause: %+v", st)
		}
		resume()
	}
	if st, ok := p.CleanState(c.clk.Now()); !ok || !st.Due {
		t.Fatalf("after the pauses: %+v, %v", st, ok)
	}
}

// The first uncompacted record has no timestamp, or one in the future. The records behind it must
// become due by max.compaction.lag.ms all the same.
func TestOneRecordsTimestampDoesNotDisableTheMaxLag(t *testing.T) {
	const now, lag = 1_700_000_000_000, 10 * time.Minute
	for _, first := range []int64{now, record.NoTimestamp, now + 50*time.Minute.Milliseconds()} {
		c := newCluster(t, 1, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 1, MaxLag: lag}
		})
		c.elect(0, false)
		c.writeStamped(first, "other", []byte("x"))
		for i := range 100 {
			c.writeStamped(now, "key", fmt.Appendf(nil, "%0100d", i))
		}
		for _, want := range []bool{false, true} {
			c.advance(lag * 2 / 3)
			if st, ok := c.nodes[0].p.CleanState(c.clk.Now()); !ok || st.Dirty == 0 || st.Due != want {
				t.Errorf("first timestamp %d: %+v, %v; want due: %v", first, st, ok, want)
			}
		}
	}
}

// The leader has compacted records that the follower lacks. The follower fetches what is left, at
// the same offsets, and then continues with the log. Both replicas are readable at every offset,
// and know the same producers.
func TestReplicaCatchesUpFromACompactedOne(t *testing.T) {
	c := compactedCluster(t)
	c.fill(80)
	c.advance(10 * time.Second) // flushed, and in a checkpoint
	l, f := c.nodes[0], c.nodes[1]
	st, ok := l.p.CleanState(c.clk.Now())
	if !ok || !st.Due || st.Dirty == 0 {
		t.Fatalf("%+v %v", st, ok)
	}
	before := l.values()
	done := l.clean()
	if done.Swaps == 0 || done.Records < 100 {
		t.Fatalf("%+v", done)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.fill(3)
	f.apply()
	if string(l.encoded()) != string(f.encoded()) {
		t.Fatal("the states differ")
	}
	left, got := l.values(), f.values()
	for off, v := range left {
		if got[off] != v {
			t.Fatalf("offset %d: %q on the leader, %q on the follower", off, v, got[off])
		}
		if was, old := before[off]; old && was != v {
			t.Fatalf("offset %d was %q and is %q", off, was, v)
		}
	}
	end := l.p.EndOffset()
	// The producer sends its last batch again: any leader answers with the batch's offset.
	c.elect(1, true)
	again := c.send(c.filled(end - 3))
	c.propose(false)
	c.commit()
	f.apply()
	again.want(t, end-3, nil)
	// The follower can compact what it has fetched, and open it again.
	l.apply()
	c.advance(10 * time.Second)
	f.clean()
	f.crash(1, true)
	f.open()
	f.apply()
	for off, v := range f.values() {
		if was := before[off]; off < int64(len(before)) && was != v {
			t.Fatalf("offset %d was %q and is %q after a restart", off, was, v)
		}
	}
}

// cleanedByAll compacts all replicas, and lets them exchange how far they have compacted.
func (c *cluster) cleanedByAll() {
	c.t.Helper()
	for _, nd := range c.nodes {
		nd.clean()
	}
	c.advance(2 * time.Minute)
}

// cleanAlone compacts a replica as the release before did: tombstones go, whatever the other
// replicas hold.
func (nd *node) cleanAlone() compact.Progress {
	nd.c.t.Helper()
	done, err := nd.tryCleanAlone()
	if err != nil {
		nd.c.t.Fatal(err)
	}
	return done
}

func (nd *node) tryCleanAlone() (done compact.Progress, err error) {
	log := nd.p.current()
	pass, err := log.Clean(compact.Options{
		Limit: nd.p.upkeep.cleanLimit(), Now: nd.c.clk.Now(), KeepTombstones: math.MaxInt64,
		Map: compact.NewOffsetMap(1 << 16), MaxInflated: record.MaxInflated, KeepBatch: nd.p.upkeep.lastOfProducer,
	})
	for ok := false; !ok && err == nil; done = pass.Progress() {
		if ok, err = pass.Step(1 << 10); err != nil {
			pass.Abort()
		}
	}
	if done.Tombstones+done.Markers > 0 {
		err = errors.Join(err, log.AllowHoles(0, log.CleanPoint().Clean))
	}
	return done, err
}

// has says whether a replica has a record.
func (nd *node) has(record string) bool {
	for _, v := range nd.values() {
		if v == record {
			return true
		}
	}
	return false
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

// The release before has removed a tombstone on the leader, and a follower still has the record.
// With a delta the follower would keep it for good, so it fetches a full copy.
func TestNoRecordComesBackWhoseTombstoneIsGone(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	c.write("gone", []byte("old"))
	f.apply()
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.advance(10 * time.Second)
	l.cleanAlone()
	if done := l.cleanAlone(); done.Tombstones != 1 {
		t.Fatalf("%+v", done)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if f.has("gone=old") {
		t.Fatal("the record is back")
	}
	for off, v := range l.values() {
		if got := f.values()[off]; got != v {
			t.Fatalf("offset %d: %q on the leader, %q on the follower", off, v, got)
		}
	}
	// Once both have compacted beyond the tombstone, nothing has to be fetched again for it.
	for i := range 100 {
		c.write("k0", fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	for _, nd := range c.nodes {
		if at := nd.p.current().CleanPoint(); at.Horizon != 0 {
			t.Errorf("node %d: %+v", nd.id, at)
		}
	}
}

// The release before has removed a record together with its tombstone on a replica. Another one,
// from which the replica repairs damage, still has both.
func TestRepairBringsNoDeletedRecordBack(t *testing.T) {
	c := compactedCluster(t)
	f := c.nodes[1]
	c.write("gone", []byte("old"))
	at := c.leader.p.EndOffset()
	c.write("damaged", []byte("here"))
	c.write("between", []byte("here"))
	c.write("gone", nil)
	c.write("behind", []byte("here"))
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	c.advance(10 * time.Second)
	f.cleanAlone()
	if done := f.cleanAlone(); done.Tombstones != 1 {
		t.Fatalf("%+v", done)
	}
	f.damageAt(at)
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(500 * time.Millisecond); i == 100 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	values := f.values()
	if values[at] != "damaged=here" || values[at-1] == "gone=old" && values[at+2] != "gone=" {
		t.Errorf("offsets %d to %d: %q, %q, %q, %q", at-1, at+2, values[at-1], values[at], values[at+1], values[at+2])
	}
}

// Compaction does not touch records that a restart would apply again.
func TestCompactionStaysBelowTheCheckpoint(t *testing.T) {
	c := compactedCluster(t)
	l := c.nodes[0]
	l.holdCP = true
	c.fill(80)
	c.advance(10 * time.Second) // flushed, and the checkpoint is not durable yet
	if done := l.clean(); done.Swaps != 0 {
		t.Fatalf("%+v, checkpoint at %d", done, l.p.upkeep.savedEnd.Load())
	}
	l.syncCP(len(l.cps))
	l.holdCP = false
	c.advance(10 * time.Second)
	if done := l.clean(); done.Swaps == 0 {
		t.Fatalf("%+v, checkpoint at %d", done, l.p.upkeep.savedEnd.Load())
	}
}

// If a topic's configuration changes to compaction and no record follows, it is still compacted up
// to the end of the last sealed segment.
func TestIdlePartitionIsCompactedOnceItsTopicIs(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.RequireKeys = true })
	c.elect(0, false)
	c.fill(80)
	c.advance(10 * time.Second) // flushed, and in a checkpoint that nobody waits for
	c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1}
	c.advance(2 * time.Minute)
	l := c.nodes[0]
	st, ok := l.p.CleanState(c.clk.Now())
	if !ok || !st.Due || st.Dirty == 0 {
		t.Fatalf("%+v %v, checkpoint at %d of %d", st, ok, l.p.upkeep.savedEnd.Load(), l.p.HighWatermark())
	}
	if done := l.clean(); done.Swaps == 0 {
		t.Fatalf("%+v", done)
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

// The cleaner may ask a partition that the manager lists already, and whose log is not open yet.
func TestALogThatIsNotOpenYetIsNoDamage(t *testing.T) {
	c := compactedCluster(t)
	m := c.nodes[0].m
	p, err := m.add(identity{topic: "t", index: 1, raftGroup: testGroup + 1})
	if err != nil {
		t.Fatal(err)
	}
	defer m.drop(p)
	var said strings.Builder
	p.logger = slog.New(slog.NewTextHandler(&said, nil))
	if _, ok := p.CleanState(c.clk.Now()); ok || said.Len() > 0 {
		t.Errorf("may be compacted: %v; the log has %q", ok, &said)
	}
}

// A topic loses the policy compact while a pass is under way. The pass removes no more records.
func TestAPassEndsWithThePolicy(t *testing.T) {
	c := compactedCluster(t)
	c.fill(80)
	c.advance(10 * time.Second)
	nd := c.nodes[0]
	before := len(nd.values())
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	c.cfg.Compaction = Compaction{}
	for done := false; !done && err == nil; {
		done, err = pass.Step(1 << 10)
	}
	if left := len(nd.values()); left != before {
		t.Errorf("%d of %d records are left, %v", left, before, err)
	}
}
