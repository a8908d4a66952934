package partition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// withDeletedDamage returns the leader of replicas that all have a damaged header below the log
// start, and its records. The header hides an abort marker from consumers of committed records.
// The offsets 4 to 21 lie in batches of three. With compacted, those from 7 to 9 are a gap.
func withDeletedDamage(t *testing.T, nodes int, start int64, compacted bool) (*node, map[int64]string) {
	x := &coordinator{number: 1}
	c := newCluster(t, nodes, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	c.writeKeys("first")
	c.writeLasting(2)
	c.writeKeys("a", "b", "c")
	c.writeKeys("a", "b", "c")
	c.writeLasting(3)
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	if c.applyAndCompact(); compacted {
		c.writeLasting(30)
		c.applyAndCompact(c.nodes...)
	}
	name, at := c.leader.position(1)
	c.leader.startsAt(start)
	c.advance(10 * time.Second)
	records := c.leader.values()
	for _, nd := range c.nodes {
		if err := nd.fs.FlipBit(name, at+10, 3); err != nil { // the batch's length
			t.Fatal(err)
		}
		_ = nd.fs.Remove(name[:len(name)-len("log")] + "txnindex") // an active file has none
		nd.crash(1, true)
	}
	c.elect(0, false)
	return c.leader, records
}

func (nd *node) wantReadable(records map[int64]string) {
	t := nd.c.t
	t.Helper()
	for range 3 {
		_ = nd.fetchCommitted(nd.p.LogStart())
		nd.c.advance(2 * time.Minute)
	}
	if err := nd.fetchCommitted(nd.p.LogStart()); err != nil || nd.unfit {
		t.Fatalf("%v, damage: %+v", err, nd.p.Damage())
	}
	if got := nd.values(); !maps.Equal(got, records) {
		t.Fatalf("%d of %d records are left", len(got), len(records))
	}
}

// Two consumers report the damage at their own offsets, where the records are sound.
func TestDeletedDamageThatTwoConsumersMeetIsRepaired(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, compacted := range []bool{false, true} {
			for _, second := range []int64{6, 8, 13, 14} {
				t.Run(fmt.Sprint(nodes, compacted, second), func(t *testing.T) {
					leader, records := withDeletedDamage(t, nodes, 4, compacted)
					for _, nd := range leader.c.nodes {
						if nd.fetchCommitted(4) == nil || nd.fetchCommitted(second) == nil {
							t.Fatal("a consumer met no damage")
						}
					}
					leader.wantReadable(records)
				})
			}
		}
	}
}

// An only replica is killed after each step of the repair, also between the new file and the mark.
// The log starts at a batch, within one, or in a gap.
func TestARepairOfDeletedDamageSurvivesAKill(t *testing.T) {
	for _, start := range []int64{4, 5, 8} {
		for steps, more := 0, true; more; steps++ {
			t.Run(fmt.Sprint(start, steps), func(t *testing.T) {
				more = false
				nd, records := withDeletedDamage(t, 1, start, start == 8)
				if nd.fetchCommitted(start) == nil {
					t.Fatal("the consumer met no damage")
				}
				for range steps {
					nd.m.Step()
				}
				more = len(nd.p.Damage()) > 0 && steps < 50
				nd.crash(1, true)
				nd.c.elect(0, false)
				nd.wantReadable(records)
			})
		}
	}
}

// A repair's copy lists only the first offset of a batch that it can't read. The operator restores
// the file before an inspection has listed the others.
func TestARestoreEndsDamageThatEndsWithinABatch(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.writeLasting(5)
	nd := c.leader
	records := nd.values()
	nd.p.health.Report(integrity.Damage{From: 3, To: 4, Reason: "found while the segment was copied"})
	nd.wantReadable(records)
}

// step runs one step of each node's background work, and delivers the messages.
func (c *cluster) step() {
	for _, nd := range c.nodes {
		nd.m.Step()
	}
	if len(c.net) > 0 {
		c.deliver()
	}
}

// The log start moves into a gap after each step of the repair. A second consumer's report is still
// to be inspected then.
func TestARepairOfDeletedDamageSurvivesATrim(t *testing.T) {
	long.OneThread(t)
	for _, nodes := range []int{1, 3} {
		for steps, more := 0, true; more; steps++ {
			t.Run(fmt.Sprint(nodes, steps), func(t *testing.T) {
				more = false
				leader, records := withDeletedDamage(t, nodes, 4, true)
				for _, nd := range leader.c.nodes {
					if nd.fetchCommitted(4) == nil || nd.fetchCommitted(17) == nil {
						t.Fatal("a consumer met no damage")
					}
				}
				for range steps {
					leader.c.step()
				}
				more = len(leader.p.Damage()) > 0 && steps < 20
				leader.p.DeleteRecords(8, func(int64, error) {})
				leader.c.flow()
				maps.DeleteFunc(records, func(offset int64, _ string) bool { return offset < 8 })
				leader.wantReadable(records)
			})
		}
	}
}

// The repair waits for a silent replica, which a move then removes.
func TestARepairOfDeletedDamageSurvivesItsLastSource(t *testing.T) {
	leader, records := withDeletedDamage(t, 2, 4, false)
	c := leader.c
	c.drop = func(transport.Envelope) int { return 0 }
	if leader.fetchCommitted(4) == nil {
		t.Fatal("the consumer met no damage")
	}
	c.advance(time.Minute)
	c.removed = c.nodes[1]
	leader.wantReadable(records)
}

// An only replica's repair meets a second damaged batch. The records in front of it stay readable,
// and a trim past it ends the damage.
func TestARepairOfDeletedDamageMeetsMore(t *testing.T) {
	nd, records := withDeletedDamage(t, 1, 8, true)
	name, _ := nd.position(0)
	if nd.fetchCommitted(8) == nil {
		t.Fatal("the consumer met no damage")
	}
	for range 3 {
		nd.c.step()
	}
	if err := nd.fs.FlipBit(name, nd.byteOf(name, 13)+record.BatchOverhead+3, 3); err != nil {
		t.Fatal(err)
	}
	nd.scrub()
	nd.c.advance(3 * time.Minute)
	if _, err := nd.p.Fetch(ask(8)); err != nil {
		t.Errorf("the sound records at the log start: %v", err)
	}
	_ = nd.fetchCommitted(17)
	nd.p.DeleteRecords(16, func(int64, error) {})
	nd.c.flow()
	maps.DeleteFunc(records, func(offset int64, _ string) bool { return offset < 16 })
	nd.wantReadable(records)
}

// byteOf is position for a file with a damaged header in front of the batch.
func (nd *node) byteOf(name string, offset int64) int64 {
	nd.c.t.Helper()
	batch, err := nd.p.current().ReadRetained(offset, nd.p.EndOffset(), 1, nil)
	file, _ := vfs.ReadFile(nd.fs, name, 1<<20)
	at := bytes.Index(file, batch)
	if err != nil || at <= 0 {
		nd.c.t.Fatalf("offset %d is at byte %d: %v", offset, at, err)
	}
	return int64(at)
}

// The log starts at the last offset of a lost file, behind a damaged one. That record is not sound.
func TestDeletedDamageHidesNoLostRecordAtTheLogStart(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.leader
	c.writeKeys("a")
	for range 6 {
		c.writeKeys("a")
		c.writeLasting(15)
	}
	c.applyAndCompact(nd)
	nd.flush()
	bases := nd.p.current().Bases(0, 1<<40)
	last := bases[2] - 1
	lost, _ := nd.position(last)
	name, at := nd.position(5)
	if nd.values()[last] == "" || nd.p.current().CleanPoint().Holes <= last {
		t.Fatalf("offset %d is no record of a compacted file", last)
	}
	if err := errors.Join(nd.fs.Remove(lost), nd.fs.FlipBit(name, at+record.BatchOverhead+3, 3)); err != nil {
		t.Fatal(err)
	}
	nd.crash(1, true)
	c.elect(0, false)
	nd.startsAt(last)
	for range 2 {
		c.advance(5 * time.Minute)
		if _, err := nd.p.Fetch(ask(last)); !errors.Is(err, ErrDamaged) {
			t.Fatalf("the lost record is taken for a gap: %v", err)
		}
		nd.crash(1, true)
		c.elect(0, false)
	}
}

// The repair has put the first file off, and found no source for a later one. It must come back to
// the first after a trim past the damaged batch there.
func TestARepairOfDeletedDamageIsNotPutOffForGood(t *testing.T) {
	nd, _ := withDeletedDamage(t, 1, 4, true)
	name, _ := nd.position(0)
	if nd.fetchCommitted(4) == nil {
		t.Fatal("the consumer met no damage")
	}
	for range 3 {
		nd.c.step()
	}
	if err := nd.fs.FlipBit(name, nd.byteOf(name, 13)+record.BatchOverhead+3, 3); err != nil {
		t.Fatal(err)
	}
	const later = 90
	nd.damageAt(later)
	nd.c.advance(3 * time.Minute)
	nd.startsAt(16)
	for range 3 {
		_ = nd.fetchCommitted(16)
		nd.c.advance(2 * time.Minute)
	}
	if err := nd.fetchCommitted(16); err != nil {
		t.Fatalf("%v, damage: %+v", err, nd.p.Damage())
	}
}

// The repair waits for a record that no replica has. Then a consumer meets damage below the log
// start, in an earlier file. The repair must turn to that file, for which it needs no source.
func TestARepairOfDeletedDamageDoesNotWaitForALostRecord(t *testing.T) {
	nd, _ := withDeletedDamage(t, 2, 4, true)
	const lost = 90
	for _, nd := range nd.c.nodes {
		name, at := nd.position(lost)
		if err := nd.fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := nd.p.Fetch(FetchRequest{Offset: lost, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}); err == nil {
		t.Fatal("the consumer met no damage")
	}
	nd.c.advance(time.Minute)
	if nd.fetchCommitted(4) == nil {
		t.Fatal("the consumer met no deleted damage")
	}
	nd.c.advance(2 * time.Minute)
	if err := nd.fetchCommitted(4); err != nil {
		t.Fatalf("%v, damage: %+v", err, nd.p.Damage())
	}
}
