package partition

import (
	"bytes"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// bufferedFor is how long records stay buffered, with the default FlushInterval, if they do not fill a piece.
const bufferedFor = trickleAge * 5 * time.Second

// quietCluster returns a cluster with large segments, whose first node leads.
func quietCluster(t *testing.T, nodes int, b buffering) (*cluster, *node) {
	c := newCluster(t, nodes, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 1 << 20
		b.set(&c.limits)
	})
	c.elect(0, false)
	return c, c.leader
}

// sendSmall has all nodes apply a batch of about 1 KiB, and do the work that follows from it at once.
func (c *cluster) sendSmall() {
	c.send(batchSpec{value: strings.Repeat("v", 950)})
	c.flow()
	c.settle()
}

// wantFlushed checks that the checkpoint covers all entries, and that the files alone have all records.
func (nd *node) wantFlushed() {
	t := nd.c.t
	t.Helper()
	if nd.cp.Index != nd.c.lastIndex() || nd.m.Buffered() != 0 {
		t.Fatalf("the checkpoint is at %d of %d, and %d bytes are buffered", nd.cp.Index, nd.c.lastIndex(), nd.m.Buffered())
	}

	want := nd.contents()
	nd.crash(1, false)
	if !bytes.Equal(nd.contents(), want) {
		t.Fatal("a power cut has lost records below the checkpoint")
	}
}

func TestSmallRecordsCauseNoOperationOfTheFileSystem(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op != vfs.OpStat { // A new segment looks for a leftover with its name.
			t.Errorf("operation %b of %s", op, name)
		}
	})
	defer nd.fs.SetHook(nil)

	for range 100 {
		c.sendSmall()
		c.advance(time.Second)
	}
	if unreadable := nd.readAll(); unreadable > 0 || nd.p.HighWatermark() != 100 || nd.lastCP > 0 {
		t.Errorf("%d of %d records are unreadable; %d checkpoints", unreadable, nd.p.HighWatermark(), nd.lastCP)
	}
}

func TestAPartitionIsFlushedWhenItHasAPiece(t *testing.T) {
	const piece = 40 << 10
	c, nd := quietCluster(t, 1, buffering{pool: 1 << 20, piece: piece})
	for nd.lastCP == 0 && nd.p.HighWatermark() < 48 {
		c.sendSmall()
		c.advance(6 * time.Second)
	}

	if size := len(nd.contents()); size < piece || size > piece+piece/8+2<<10 {
		t.Errorf("flushed with %d bytes", size)
	}
	nd.wantFlushed()
}

func TestBufferedRecordsAreFlushedWhenTheLogAsks(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	c.sendSmall()
	nd.flush()
	nd.wantFlushed()
}

func TestBufferedRecordsAreFlushedAtAStop(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	c.sendSmall()
	must(t, nd.m.Close())
	nd.wantFlushed()
}

func TestQuietPartitionsAreFlushedLateAndOneASecond(t *testing.T) {
	const n = 50
	m, clk, _ := idleManager(t, n)
	flushed := func() (count int) {
		for _, p := range m.Partitions() {
			if !p.current().State().Buffered {
				count++
			}
		}
		return count
	}

	idle(m, clk, bufferedFor-time.Second/2)
	for want := range n + 1 {
		if got := flushed(); got != want {
			t.Fatalf("%d partitions are flushed, want %d", got, want)
		}
		idle(m, clk, time.Second)
	}
	if m.Buffered() != 0 {
		t.Errorf("%d bytes are still buffered", m.Buffered())
	}
}

// Further small records must not put the flush off for ever.
func TestTheOldestBufferedRecordDecidesTheFlush(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	for range 10 {
		c.sendSmall()
		c.advance(bufferedFor / 10)
	}
	nd.wantFlushed()
}

func TestATightPoolIsEmptiedWithoutWaitingForAFlush(t *testing.T) {
	const pool = 64 << 10
	c, nd := quietCluster(t, 1, buffering{pool: pool, piece: 256 << 10})
	applying := false
	nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if applying && op == vfs.OpWrite {
			t.Errorf("the applier has to write %s", name)
		}
	})

	var most int64
	for range 100 {
		c.send(batchSpec{value: strings.Repeat("v", 950)})
		applying = true
		c.flow()
		applying = false
		most = max(most, nd.m.Buffered())
		c.settle()
	}
	if most > pool || most < pool/2 || nd.lastCP > 0 {
		t.Errorf("up to %d bytes were buffered; %d checkpoints", most, nd.lastCP)
	}

	nd.fs.SetHook(nil)
	c.advance(6 * time.Second)
	nd.wantFlushed()
}

func TestAnExhaustedPoolLetsAppendsThrough(t *testing.T) {
	const pool = 8 << 10
	c, nd := quietCluster(t, 1, buffering{pool: pool, piece: 256 << 10})
	for range 50 { // No background work runs.
		c.send(batchSpec{value: strings.Repeat("v", 950)})
		c.flow()
		if nd.m.Buffered() > pool {
			t.Fatalf("%d bytes are buffered", nd.m.Buffered())
		}
	}

	c.advance(6 * time.Second)
	nd.wantFlushed()
}

func TestADeletedPartitionReturnsItsMemoryAndLeavesTheQueues(t *testing.T) {
	for name, level := range map[string]dirt{"below a piece": buffered, "with a piece": pending} {
		t.Run(name, func(t *testing.T) {
			c, nd := quietCluster(t, 1, buffering{pool: 1 << 20, piece: 64 << 10})
			for nd.p.upkeep.dirt.Load() < level {
				c.sendSmall()
			}
			m := nd.m
			queued := func() int { return m.dirty.rounds.Len() + m.dirty.waiting.Len() }
			if m.Buffered() == 0 || queued() != 1 {
				t.Fatalf("before: %d bytes are buffered, %d partitions queued", m.Buffered(), queued())
			}

			must(t, m.Delete(testGroup))
			if m.Buffered() != 0 || queued() != 0 || m.unflushed.Load() != 0 {
				t.Errorf("%d bytes are buffered, %d unflushed, %d partitions queued", m.Buffered(), m.unflushed.Load(), queued())
			}
		})
	}
}

func TestAFullDiskPostponesTheFlushOfBufferedRecords(t *testing.T) {
	for name, hasFile := range map[string]bool{"a new file": false, "an old file": true} {
		t.Run(name, func(t *testing.T) {
			c, nd := quietCluster(t, 1, buffering{})
			if hasFile {
				c.sendSmall()
				nd.flush()
			}
			for range 20 {
				c.sendSmall()
			}
			saved := nd.cp.Index
			nd.fs.SetCapacity(nd.fs.Used() + 5<<10)
			nd.m.cfg.FreeReserve = func() bool {
				t.Error("a flush for which nothing waits takes the reserve")
				return false
			}

			nd.flush()
			c.advance(time.Minute)
			c.sendSmall()
			if nd.fatal != nil || nd.cp.Index != saved || nd.readAll() > 0 {
				t.Fatalf("fatal: %v; the checkpoint is at %d, and was at %d", nd.fatal, nd.cp.Index, saved)
			}

			nd.fs.SetCapacity(0)
			c.advance(6 * time.Second)
			nd.wantFlushed()
		})
	}
}

// A node may have more buffered records than its reserve file had bytes. If they took that space, there would be none
// for the flush with which retention frees the disk, nor for the next start.
func TestBufferedRecordsLeaveTheLastSpaceToThoseWhoWait(t *testing.T) {
	for name, c := range map[string]struct {
		cause   func(*node)
		flushed bool
	}{
		"their age":    {func(nd *node) { nd.c.advance(2 * bufferedFor) }, false},
		"a stop":       {func(nd *node) { _ = nd.m.Close() }, false},
		"the log asks": {(*node).flush, true},
		"retention": {func(nd *node) {
			nd.p.upkeep.saveDurably()
			nd.c.advance(6 * time.Second)
		}, true},
		"new space": {func(nd *node) {
			nd.c.advance(2 * bufferedFor)
			nd.full = nil
			nd.c.advance(6 * time.Second)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, nd := quietCluster(t, 1, buffering{})
			cluster.sendSmall()
			nd.full = syscall.ENOSPC
			before := nd.fs.Used()

			c.cause(nd)
			if c.flushed {
				nd.wantFlushed()
			} else if taken := nd.fs.Used() - before; taken > 0 || nd.lastCP > 0 {
				t.Errorf("%d bytes were taken; %d checkpoints", taken, nd.lastCP)
			}
		})
	}
}

// Old files go only after a checkpoint, and that needs space for the buffered records.
func TestRetentionFreesAFullDiskDespiteBufferedRecords(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.leader
	c.fill(400)
	nd.flush()
	kept := nd.p.HighWatermark()
	c.fill(30)

	before := nd.fs.Used()
	nd.fs.SetCapacity(before)
	nd.m.cfg.FreeReserve = func() bool {
		nd.fs.SetCapacity(before + 64<<10)
		return true
	}
	nd.p.DeleteRecords(kept, func(_ int64, err error) { must(t, err) })
	c.flow()
	c.advance(2 * time.Minute)

	if used := nd.fs.Used(); used > before/2 || nd.fatal != nil {
		t.Errorf("%d of %d bytes are still used; fatal: %v", used, before, nd.fatal)
	}
	nd.wantFlushed()
}

func TestAFailedWriteOfBufferedRecordsStopsTheNodeAndGivesNoCheckpoint(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	c.sendSmall()
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.log", Err: syscall.EIO})
	nd.flush()
	if nd.fatal == nil || nd.lastCP > 0 {
		t.Errorf("fatal: %v; %d checkpoints", nd.fatal, nd.lastCP)
	}
}

// The only replica has no other source for the records that were on their way to a lost file.
func TestBufferedRecordsOutliveTheirSegmentsFile(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	c.sendSmall()
	nd.flush()
	name, _ := nd.position(0)
	nd.crash(1, true) // so that the file is not open
	c.elect(0, false)
	c.sendSmall()
	want := c.log[len(c.log)-1].Data

	must(t, nd.fs.Remove(name))
	nd.flush()
	if nd.fatal != nil || nd.cp.Index != c.lastIndex() {
		t.Fatalf("fatal: %v; the checkpoint is at %d of %d", nd.fatal, nd.cp.Index, c.lastIndex())
	}

	nd.crash(1, true)
	if !bytes.Equal(nd.from(1), want) {
		t.Error("the buffered records are lost")
	}
}

func TestProofsAreSentForBufferedRecords(t *testing.T) {
	c, nd := quietCluster(t, 3, buffering{})
	proofs := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindProof {
			proofs++
		}
		return 1
	}

	for round := range 3 { // From the second round on the partition is dirty already.
		proofs = 0
		c.sendSmall()
		c.advance(nd.m.cfg.Limits.ProofInterval + 6*time.Second)
		if proofs == 0 || nd.lastCP > 0 {
			t.Errorf("round %d: %d proofs, %d checkpoints", round, proofs, nd.lastCP)
		}
	}
}

func TestAPartitionWithoutFlushesEndsItsDoubtOfOlderLeaders(t *testing.T) {
	c, nd := quietCluster(t, 1, buffering{})
	nd.p.upkeep.olderEntries.expected.Store(true)
	c.sendSmall()
	c.advance(3*olderEntriesPause + time.Second)
	if nd.p.upkeep.olderEntries.possible() || nd.lastCP > 0 {
		t.Errorf("in doubt: %v; %d checkpoints", nd.p.upkeep.olderEntries.possible(), nd.lastCP)
	}
}
