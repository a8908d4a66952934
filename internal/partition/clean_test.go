package partition

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/testutil/long"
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
		b, _, err := nd.p.current().Read(segment.Request{Offset: at, Limit: hw, MaxBytes: 1})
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

// has says whether a replica has a record.
func (nd *node) has(record string) bool {
	for _, v := range nd.values() {
		if v == record {
			return true
		}
	}
	return false
}

// A pass counts only once its checkpoint is durable: a power cut before that brings the deleted
// record back. So its files must stay until then, and the other replica must keep the tombstone.
func TestCompactionCountsOnceItsCheckpointIsDurable(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	c.flushAll()
	f.holdCP = true
	for range 3 {
		c.cleanedByAll()
	}
	if f.has("gone=old") || !l.has("gone=") {
		t.Fatalf("the follower has the record: %v, the leader its tombstone: %v", f.has("gone=old"), l.has("gone="))
	}
	f.holdCP = false
	if f.crash(0, true); !f.has("gone=old") {
		t.Fatal("the pass has outlasted the crash: the test shows nothing")
	}
	for range 3 {
		c.cleanedByAll()
	}
	if l.has("gone=") || f.has("gone=old") || len(f.unlisted()) > 0 {
		t.Errorf("the record, its tombstone or the files %v are left", f.unlisted())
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
		t.Fatalf("%+v %v", st, ok)
	}
	if done := l.clean(); done.Swaps == 0 {
		t.Fatalf("%+v", done)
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

// wideBatch returns a zstd batch of 3 MiB. Its records have the keys 0 to n-1, and the same value.
// Only a window larger than that of package record finds the repetitions.
func wideBatch(t *testing.T, n byte) []byte {
	t.Helper()
	value := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	builder := record.NewBuilder()
	for key := range n {
		builder.Add(1_700_000_000_000, []byte{key}, value)
	}
	plain, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	w, err := zstd.NewWriter(nil, zstd.WithWindowSize(8<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	b := w.EncodeAll(plain[record.BatchOverhead:], plain[:record.BatchOverhead:record.BatchOverhead])
	b[22] |= byte(record.Zstd) // the attributes
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-record.LogOverhead))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// Compaction compresses the remaining records of a batch again, and may do so far worse than the
// producer. The batch must still fit into a message between nodes.
func TestACompactedBatchStillFitsIntoAMessage(t *testing.T) {
	long.Test(t)
	long.OneThread(t)
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.MaxMessageBytes = 4 << 20
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	r := &result{}
	l.p.Produce(wideBatch(t, 23), r.done)
	c.write("\x00", []byte("new"))
	if r.n != 1 || r.res.Err != nil {
		t.Fatalf("%+v", r)
	}
	for range 60 {
		c.write("k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	l.clean()
	c.drop = func(env transport.Envelope) int {
		if len(env.Body) > transport.MaxBodyBytes {
			t.Fatalf("the follower can't catch up: a message of %d bytes", len(env.Body))
		}
		return 1
	}
	snap, staged := c.stage(1, 0)
	c.fetched(staged)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
}

// The old segments are sound, and must stay if the new file is removed or cut.
func TestCompactionKeepsTheOldFilesIfItsOutputIsLost(t *testing.T) {
	for _, cut := range []bool{false, true} {
		t.Run(fmt.Sprint("cut=", cut), func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 100 {
				c.write(fmt.Sprint(min(i, 5+i%2)), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			nd, lost := c.leader, false
			want := nd.values()[0]
			pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
			for done := false; err == nil && !done; {
				done, err = pass.Step(1)
				lost = lost || nd.loseOutput(cut)
			}
			c.advance(time.Minute)
			if nd.scrub(); !lost || nd.fatal != nil || len(nd.p.Damage()) > 0 {
				t.Fatalf("lost: %v; damage: %+v; the node stops with: %v", lost, nd.p.Damage(), nd.fatal)
			}
			if done := nd.clean(); done.Swaps == 0 || nd.values()[0] != want {
				t.Errorf("after the next pass, %+v: %v, want %v", done, nd.values()[0], want)
			}
		})
	}
}

// tryToClean runs a pass of compaction, which may meet damage.
func (nd *node) tryToClean() {
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), nd.c.clk.Now())
	for done := false; !done && err == nil; {
		done, err = pass.Step(1 << 10)
	}
}
