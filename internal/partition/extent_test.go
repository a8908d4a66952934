package partition

import (
	"bytes"
	"math"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// writtenOnce makes every partition count as busy, so that its records are written only once, to an
// extent.
func writtenOnce(o *wal.Options, l *Limits, _ *TopicConfig) { o.ExtentBytes, l.ExtentSegment = 1, 1 }

// A leader writes records to the file that is also its segment, and loses its power before they are
// committed. The others go on without them. After the restart nothing of them is left.
func TestRecordsThatWereNeverCommittedAreGoneAfterARestart(t *testing.T) {
	c := newRealCluster(t, 3, 1, func(o *wal.Options, l *Limits, cfg *TopicConfig) {
		writtenOnce(o, l, cfg)
		l.FlushInterval = time.Hour // a checkpoint would end the file
	})
	seq := int32(0)
	poll.Until(t, patience, "records are written once", func() bool {
		c.mustProduce(0, batchSpec{records: 2, producer: 1, seq: seq})
		seq += 2
		n, _ := c.leader(0)
		return n.log.Stats().ExtentBytes > 0
	})
	c.converge(0)
	old, p := c.leader(0)
	for _, n := range c.nodes {
		if n != old {
			n.stop()
		}
	}
	g := p.store.Acquire()
	for dir := g.Dir(); dir != "/"; dir = filepath.Dir(dir) { // the file keeps its name in the power cut
		if err := old.fs.SyncDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	p.store.Release()
	written := old.log.Stats().ExtentBytes
	p.Produce(makeBatch(t, batchSpec{records: 3, value: "never committed"}), func(ProduceResult) {})
	poll.Until(t, patience, "the leader has written them", func() bool { return old.log.Stats().ExtentBytes > written })
	old.cut(1)
	for _, n := range c.nodes {
		if n != old {
			n.start()
		}
	}
	c.mustProduce(0, batchSpec{records: 1, value: "committed"})
	old.start()
	end := c.converge(0)
	log := c.read(old.part(0), 0, end)
	if bytes.Contains(log, []byte("never committed")) || !bytes.Contains(log, []byte("committed")) {
		t.Errorf("the log holds other records than were committed")
	}
}

// A power cut may lose the name of a busy partition's first file and keep those of later ones. If
// there is no checkpoint yet, all records are in the write-ahead log.
func TestABusyPartitionOutlivesTheLossOfItsFirstFile(t *testing.T) {
	c := newRealCluster(t, 1, 1, func(o *wal.Options, l *Limits, cfg *TopicConfig) {
		writtenOnce(o, l, cfg)
		l.FlushInterval, cfg.Segment.SegmentBytes = time.Hour, 500
	})
	for i := range 20 {
		c.mustProduce(0, batchSpec{records: 2, producer: 1, seq: int32(2 * i)})
	}
	n, p := c.leader(0)
	segments := len(logFiles(t, p))
	g := p.store.Acquire()
	first := filepath.Join(g.Dir(), "00000000000000000000.log")
	for dir := g.Dir(); dir != "/"; dir = filepath.Dir(dir) {
		if err := n.fs.SyncDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	p.store.Release()
	if segments < 2 {
		t.Fatalf("%d segments", segments)
	}
	n.cut(1)
	if err := n.fs.Remove(first); err != nil {
		t.Fatal(err)
	}
	n.start()
	if end := c.converge(0); end != 40 {
		t.Errorf("the log ends at %d", end)
	}
}

// An entry of several batches is committed while the disk is full. Its extent gets no second name,
// a part of the batches fits into the last segment, and the rest follows once the reserve is freed.
func TestACommittedEntryIsWholeAlthoughTheDiskWasFullInItsMiddle(t *testing.T) {
	for skip := range 10 {
		s := newSolo(t, 1, 100, wal.Limits{})
		var all []byte
		for i, sizes := range [][]int{{1800}, {1000, 1000, 300}} { // segments have 3000 bytes
			var data []byte
			for _, size := range sizes {
				data = append(data, makeBatch(t, batchSpec{value: string(make([]byte, size-100))})...)
			}
			setOffsets(data, int64(i), 1)
			all = append(all, data...)
			e := &raftpb.Entry{Index: new(uint64(i) + 2), Term: new(uint64(1)), Data: data}
			s.log.Append(wal.Write{Group: soloLog, Entries: []*raftpb.Entry{e}, Sync: true})
			s.work()
			if s.group().Placed(e.GetIndex()).File == nil {
				t.Fatal("the entry is in no extent")
			}
			if i == 1 {
				s.fill(skip)
			}
			if err := s.p.Apply([]*raftpb.Entry{e}); err != nil {
				t.Fatal(err)
			}
		}
		for from := int64(0); from < 4; {
			b, next, err := s.p.current().Read(segment.Request{Offset: from, Limit: 4, MaxBytes: 1 << 20})
			if err != nil || len(b) == 0 || !bytes.HasPrefix(all, b) {
				t.Fatalf("after %d operations the disk is full. At offset %d: %d bytes, %v", skip, from, len(b), err)
			}
			all, from = all[len(b):], next
		}
		s.close()
	}
}

// The write-ahead log carries a group forward and releases its extent, whose last batch a new
// leader then replaces. Nothing is produced any more. The segment must still end at its age:
// otherwise compaction would never reach it.
func TestASegmentInAReleasedExtentEndsAtItsAge(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	defer s.close()
	s.write(1, 1, makeBatch(t, batchSpec{value: "committed"}), makeBatch(t, batchSpec{value: "never committed"}))
	s.work()
	s.commit(2)
	s.flush()
	for x, i := s.group().Placed(3).File, uint64(2); !x.Released(); i++ { // another group fills the log
		if i > 100 {
			t.Fatal("the group is not carried forward")
		}
		s.log.Append(wal.Write{Group: otherLog, Entries: []*raftpb.Entry{{Index: new(i), Term: new(uint64(1)), Data: make([]byte, 40_000)}}, Sync: true})
		s.log.Checkpoint(otherLog, wal.Checkpoint{Index: i, Term: 1}, nil)
		s.work()
	}
	s.write(2, 2, state.Command{Kind: state.CommandLogStart}.Encode(2))
	s.work()
	s.commit(3)
	s.flush()

	s.p.current().SetConfig(segment.Config{SegmentAge: time.Hour})
	s.p.current().CloseOld(s.clk.Now().Add(48 * time.Hour))
	if end := s.p.current().State().ClosedEnd; end != s.p.HighWatermark() {
		t.Fatalf("the sealed segments end at %d, the records at %d", end, s.p.HighWatermark())
	}
	s.flush()
	s.holds("after the segment has ended")
	s.syncLog()
	s.check(s.disk.CrashClone(1), "after a power cut")
}

// A producer sends a little at once every few seconds, and the partition is flushed in between. A
// segment ends when it is full, not after each burst.
func TestEachBurstDoesNotCostASegment(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	for range 40 {
		s.write(uint64(len(s.now().entries))+1, 1, makeBatch(t, batchSpec{records: 2, value: "a burst"}))
		s.work()
		s.commit(uint64(len(s.now().entries)) + 1)
		s.flush()
		s.clk.Advance(6 * time.Second)
		s.work()
	}
	s.holds("after the bursts")
	l, n := s.p.current(), len(logFiles(t, s.p))
	if most := int(2*l.Size()/3000) + 2; n > most { // segment.bytes is 3,000
		t.Errorf("%d bytes are in %d segments, and at most %d are needed", l.Size(), n, most)
	}
	s.close()
}

// No later timestamp ends a file that begins in the future, so the clock must.
func TestATimestampInTheFutureDoesNotKeepABusyPartitionsFileOpen(t *testing.T) {
	const age = 100 * time.Millisecond
	c := newRealCluster(t, 1, 1, func(o *wal.Options, l *Limits, cfg *TopicConfig) {
		writtenOnce(o, l, cfg)
		l.FlushInterval = time.Hour
		cfg.Segment.SegmentAge = age
		cfg.TimestampAfterMaxMs = math.MaxInt64
	})
	n, p := c.leader(0)
	future := time.Now().AddDate(1, 0, 0).UnixMilli()
	poll.Until(t, patience, "records are written once", func() bool {
		c.mustProduce(0, batchSpec{ts: future})
		return n.log.Stats().ExtentBytes > 0
	})
	files, began := len(logFiles(t, p)), time.Now()
	poll.Until(t, patience, "a record comes after segment.ms", func() bool {
		now := time.Now()
		c.mustProduce(0, batchSpec{ts: now.UnixMilli()})
		return now.Sub(began) > 2*age
	})
	if len(logFiles(t, p)) == files {
		t.Error("segment.ms has not ended the file")
	}
}
