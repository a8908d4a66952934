package partition

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// retention.ms=0 and retention.bytes=0 are used to purge a topic: the active segment is deleted
// too, with its file.
func TestRetentionOfNothingPurges(t *testing.T) {
	for name, set := range map[string]func(*segment.Config){
		"retention.ms":    func(s *segment.Config) { s.RetentionAge = 0 },
		"retention.bytes": func(s *segment.Config) { s.RetentionBytes = 0 },
	} {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		for range 100 {
			c.send(batchSpec{records: 2, value: "0123456789012345678901234567890123456789"})
		}
		c.flow()
		c.advance(3 * time.Minute)
		if start := c.leader.p.LogStart(); start != 0 {
			t.Fatalf("%s: -1 moved the log's start to %d", name, start)
		}
		set(&c.cfg.Segment)
		c.advance(61 * time.Second)
		c.flow()
		c.advance(2 * time.Minute)
		c.flow()
		for _, nd := range c.nodes {
			if nd.p.LogStart() != 200 || nd.p.HighWatermark() != 200 || nd.p.Size() != 0 {
				t.Errorf("%s=0: node %d has %d to %d, %d bytes", name, nd.id, nd.p.LogStart(), nd.p.HighWatermark(), nd.p.Size())
			}
		}
		c.send(batchSpec{records: 1})
		c.flow()
		if hw := c.leader.p.HighWatermark(); hw != 201 {
			t.Errorf("%s=0: the next record is at %d", name, hw-1)
		}
	}
}

// Retention may be checked less often than the rest of the maintenance runs.
func TestRetentionWaitsForItsInterval(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.limits.RetentionInterval = 10 * time.Minute })
	c.elect(0, false)
	c.advance(61 * time.Second) // the first look is with the first maintenance
	c.cfg.Segment.RetentionAge = 0
	c.send(batchSpec{records: 2})
	c.flow()
	c.advance(9 * time.Minute)
	c.flow()
	if start := c.leader.p.LogStart(); start != 0 {
		t.Fatalf("after nine minutes the log starts at %d", start)
	}
	c.advance(2 * time.Minute)
	c.flow()
	if start := c.leader.p.LogStart(); start != 2 {
		t.Fatalf("after eleven minutes the log starts at %d", start)
	}
}

// Retention moves the log start by an entry in the raft log (docs/internals/raft.md, rule 2).
func TestRetentionIsAnEntryAndFilesGoLater(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Segment.RetentionBytes = 8 << 10 })
	c.elect(0, false)
	for range 200 {
		c.send(batchSpec{records: 2, value: "0123456789012345678901234567890123456789"})
	}
	c.flow()
	for _, nd := range c.nodes[1:] { // followers never decide
		nd.m.enqueue(nd.p, taskMaintain)
		c.settle()
		if nd.p.LogStart() != 0 {
			t.Fatal("a follower moved its log start")
		}
	}
	c.advance(61 * time.Second)
	if len(c.leader.queue) != 1 || c.leader.p.LogStart() != 0 {
		t.Fatalf("%d proposals, log start %d", len(c.leader.queue), c.leader.p.LogStart())
	}
	c.flow()
	start := c.leader.p.LogStart()
	for _, nd := range c.nodes {
		if nd.p.LogStart() != start || start == 0 {
			t.Fatalf("node %d starts at %d", nd.id, nd.p.LogStart())
		}
	}
	c.agree()
	c.advance(3 * time.Minute)
	for _, nd := range c.nodes {
		if nd.p.Size() > 16<<10 {
			t.Fatalf("node %d holds %d bytes", nd.id, nd.p.Size())
		}
		nd.crash(5, false)
		nd.apply()
		if nd.p.LogStart() != start {
			t.Fatalf("after a power cut node %d starts at %d", nd.id, nd.p.LogStart())
		}
	}
	c.agree()
}

// deletable returns a node whose log start has moved far beyond the end offset of its only durable
// checkpoint. The checkpoint with the new log start has been given to the log, and is not durable.
func deletable(t *testing.T) (c *cluster, nd *node) {
	c = newCluster(t, 1, unbuffered)
	c.elect(0, false)
	nd = c.nodes[0]
	c.fill(5)
	nd.m.Pinned(testGroup, 0)
	c.settle()
	nd.holdCP = true
	c.fill(100)
	low := int64(-1)
	c.leader.p.DeleteRecords(280, func(l int64, err error) {
		if err != nil {
			t.Error(err)
		}
		low = l
	})
	c.flow()
	if low != 280 {
		t.Fatalf("log start %d", low)
	}
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if len(nd.cps) != 1 {
		t.Fatalf("%d checkpoints are on their way", len(nd.cps))
	}
	return c, nd
}

// A file may be removed only once a durable checkpoint no longer needs it (docs/internals/raft.md,
// rule 7). If it were removed when the checkpoint is given to the log, a power cut could leave a
// checkpoint that ends before the first file begins, on all replicas at once.
func TestFilesGoOnlyOnceTheirCheckpointIsDurable(t *testing.T) {
	c, nd := deletable(t)
	files := len(logFiles(t, nd.p))
	if files < 4 {
		t.Fatalf("%d segments show nothing", files)
	}
	c.advance(2 * time.Minute) // maintenance comes by
	if n := len(logFiles(t, nd.p)); n != files {
		t.Fatalf("%d of %d segments left before the checkpoint was durable", n, files)
	}
	nd.crash(0, false) // seed 0 keeps none of the checkpoints on their way
	if nd.cp.Index >= c.lastIndex() {
		t.Fatal("the checkpoint survived; the test shows nothing")
	}
	nd.holdCP = true
	nd.apply()
	if nd.p.LogStart() != 280 || nd.p.HighWatermark() != 315 {
		t.Fatalf("came back with [%d, %d)", nd.p.LogStart(), nd.p.HighWatermark())
	}
	nd.m.Pinned(testGroup, 0)
	c.settle()
	nd.syncCP(len(nd.cps))
	c.settle() // without waiting for the next maintenance
	if n := len(logFiles(t, nd.p)); n >= files/2 {
		t.Fatalf("%d of %d segments are left", n, files)
	}
	nd.crash(1, false)
	nd.apply()
	if nd.p.LogStart() != 280 || nd.p.HighWatermark() != 315 {
		t.Fatalf("came back with [%d, %d)", nd.p.LogStart(), nd.p.HighWatermark())
	}
}

// A checkpoint is synced only if something waits for it to be durable.
func TestCheckpointAsksForAnFsyncOnlyWhenFilesWaitForIt(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.nodes[0]
	nd.holdCP = true
	c.fill(3)
	nd.m.Pinned(testGroup, 0)
	c.settle()
	c.leader.p.DeleteRecords(9, func(int64, error) {})
	c.flow()
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if len(nd.cps) != 2 || nd.cps[0].done != nil || nd.cps[1].done == nil {
		t.Fatalf("%d checkpoints", len(nd.cps))
	}
	nd.syncCP(2)
	c.fill(1)
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if len(nd.cps) != 1 || nd.cps[0].done != nil {
		t.Fatal("an fsync for nothing")
	}
}

// After a power cut at any moment during and after the removal of files, there is a checkpoint that
// fits the files.
func TestPowerCutsAroundTheRemovalOfFiles(t *testing.T) {
	for _, durable := range []bool{false, true} {
		c, nd := deletable(t)
		if durable {
			nd.syncCP(1)
		}
		n := 0
		var clones []*vfs.Mem
		var inHook bool
		nd.fs.SetHook(func(vfs.Op, string, time.Duration) {
			if n++; !inHook && n%2 == 0 && len(clones) < 120 {
				inHook = true
				clones = append(clones, nd.fs.CrashClone(uint64(n)))
				inHook = false
			}
		})
		c.advance(2 * time.Minute)
		nd.fs.SetHook(nil)
		clones = append(clones, nd.fs.CrashClone(1), nd.fs.CrashClone(2))
		for i, fs := range clones {
			other := &node{c: c, id: 0, fs: fs, cp: nd.cp, known: true}
			if err := other.tryOpen(); err != nil {
				t.Fatalf("durable %v, cut %d: %v", durable, i, err)
			}
			other.p, _ = other.m.Lookup("t", 0)
			other.applied = other.cp.Index
			if err := other.tryApply(c.lastIndex()); err != nil {
				t.Fatalf("durable %v, cut %d: %v", durable, i, err)
			}
			if other.p.LogStart() != 280 || other.p.HighWatermark() != 315 {
				t.Fatalf("durable %v, cut %d: came back with [%d, %d)", durable, i, other.p.LogStart(), other.p.HighWatermark())
			}
			other.stop()
		}
		if durable && n == 0 {
			t.Fatal("nothing was removed")
		}
	}
}

// A later log start is applied while the files below an earlier one are being removed. No
// checkpoint has the later start yet, so its files must stay: a restart would take their absence
// for damage.
func TestOnlyFilesBelowADurableLogStartAreRemoved(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	write := func(data []byte) (index uint64) {
		index = uint64(len(s.now().entries)) + 2
		s.write(index-1, 1, data)
		s.work()
		return index
	}
	for range 6 { // a segment each
		s.commit(write(makeBatch(t, batchSpec{value: strings.Repeat("v", 2000)})))
	}
	s.commit(write(state.Command{Kind: state.CommandLogStart, Arg: 2}.Encode(1)))
	later := write(state.Command{Kind: state.CommandLogStart, Arg: 4}.Encode(1))
	s.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpRemove && strings.HasSuffix(name, ".log") {
			s.commit(later)
		}
	})
	s.flush()
	s.disk.SetHook(nil)
	if s.applied != later {
		t.Fatal("no file was removed")
	}
	s.close()
	s.disk.Kill()
	s.open()
	defer s.close()
	s.holds("after a kill")
}

// A client deletes records all the time, as the consumer of a queue does. So the log start has
// moved on whenever a checkpoint becomes durable. The files below the checkpoint's start must go.
func TestFilesGoWhileTheLogStartKeepsMoving(t *testing.T) {
	c, nd := deletable(t)
	before := nd.fs.Used()
	nd.p.DeleteRecords(290, func(int64, error) {})
	c.flow()
	nd.syncCP(1)
	c.settle()
	if size := nd.fs.Used(); size > before/2 {
		t.Errorf("%d of %d bytes are left, and a durable checkpoint needs 35 of 315 records", size, before)
	}
}

// All records of a busy partition are deleted while the write-ahead log still uses their file, and
// nothing is written after that. The space must be given back, and the records must not stay on the
// disk.
func TestDeletedRecordsOfABusyPartitionLeaveTheDisk(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	s.write(1, 1, makeBatch(t, batchSpec{records: 3}), makeBatch(t, batchSpec{records: 3}))
	s.work()
	s.commit(3)
	s.flush()
	s.write(3, 1, state.Command{Kind: state.CommandLogStart, Arg: s.now().end(3)}.Encode(1))
	s.work()
	s.commit(4)
	s.flush()
	for range 10 {
		s.clk.Advance(time.Minute)
		s.work()
	}
	dir := s.p.current().Dir()
	names, err := s.disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := s.disk.Stat(filepath.Join(dir, name)); strings.HasSuffix(name, ".log") && (err != nil || info.Size > 0) {
			t.Errorf("%s still has %d bytes ten minutes later (%v)", name, info.Size, err)
		}
	}
	s.close()
}

// A trim has passed an aborted transaction, and is in no checkpoint yet. After a crash the follower
// serves the older log start until it has applied the trim again. So neither the scrubber nor a
// repair may have dropped the transaction's marker meanwhile.
func TestAMarkerStaysUntilItsTrimIsInACheckpoint(t *testing.T) {
	for _, how := range []string{"scrubber", "repair"} {
		c, _ := newTransactional(t, 3)
		c.sendTxn(batchSpec{producer: 5, value: "aborted"})
		c.flow()
		c.fillAll(2)
		f := c.nodes[1]
		for len(f.bases(0, f.p.HighWatermark())) < 2 {
			c.fillAll(1)
		}
		marker, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		c.fillAll(60)
		c.advance(10 * time.Second)
		f.holdCP = true
		f.startsAt(marker + 1)
		if how == "repair" {
			f.damageAt(marker + 1)
		} else {
			name, at := f.position(marker)
			if err := f.fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
				t.Fatal(err)
			}
			f.scrub()
		}
		c.advance(10 * time.Second)
		f.holdCP = false
		f.crash(0, true)
		res, err := f.p.Fetch(FetchRequest{MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true})
		if len(res.Records) > 0 && len(res.Aborted) == 0 {
			t.Errorf("%s: the aborted record is served as committed; %v", how, err)
		}
		f.apply()
		c.advance(10 * time.Second)
		if d := f.p.Damage(); len(d) > 0 {
			t.Errorf("%s: still damaged: %+v", how, d)
		}
	}
}

// wantExpiry checks that the records of withYoungRecords stay for their time, and that they and
// their damage are gone afterwards.
func (nd *node) wantExpiry() {
	c := nd.c
	c.t.Helper()
	c.cfg.Segment.RetentionAge = time.Hour
	c.elect(0, false)
	pass := func(d time.Duration) (int64, []Damage) {
		for range 8 {
			c.leap(d)
			c.flow()
			nd.scrub()
		}
		return nd.p.LogStart(), nd.p.Damage()
	}
	if start, damage := pass(6 * time.Minute); start != 0 || len(damage) == 0 {
		c.t.Errorf("within the retention time the log starts at %d, with damage %v", start, damage)
	}
	if start, damage := pass(24 * time.Hour); start != 25 || len(damage) > 0 {
		c.t.Errorf("after a week the log starts at %d, with damage %v", start, damage)
	}
}

func TestASegmentLostWhileTheNodeRunsExpires(t *testing.T) {
	for _, bases := range [][]int{{0}, {9}, {0, 9}} {
		nd, _ := withYoungRecords(t, 0, 25)
		nd.down(1, true)
		nd.open()
		for _, base := range bases {
			for _, ext := range []string{".log", ".seal"} {
				nd.lose(fmt.Sprintf("%020d%s", base, ext))
			}
		}
		nd.wantExpiry()
	}
}

// The leader's wrong records are older than the right ones, and another replica takes over late.
func TestADivergedLeaderDoesNotExpireYoungRecords(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	for range 2 {
		c.send(batchSpec{records: 4, ts: c.clk.Now().UnixMilli()})
		c.flow()
		c.leap(50 * time.Minute)
	}
	c.flushAll()
	c.leader.recut(4, 8, 4, 4)
	c.leader.scrub()
	if c.settle(); !c.leader.p.health.Diverged() {
		t.Fatal("the leader has not diverged")
	}
	c.cfg.Segment.RetentionAge = 90 * time.Minute
	startAfter := func(d time.Duration) int64 {
		c.leap(d)
		c.flow()
		return c.nodes[1].p.LogStart()
	}
	if start := startAfter(10 * time.Minute); start > 4 {
		t.Errorf("within the retention time a sound replica's log starts at %d", start)
	}
	c.elect(1, false)
	if start := startAfter(2 * time.Hour); start != 8 {
		t.Errorf("after the retention time the log starts at %d", start)
	}
}
