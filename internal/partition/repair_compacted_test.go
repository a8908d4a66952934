package partition

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// A compacted replica repairs one batch from a replica that has not compacted yet, and gets more
// than fits into one file. The sound records behind that must stay.
func TestALargeRepairOfACompactedSegmentKeepsItsRest(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	f := c.nodes[1]
	for i := range 10 {
		c.write(fmt.Sprint("before", i), []byte("stays"))
	}
	for i := range 200 {
		c.write("k", fmt.Appendf(nil, "%0100d", i))
	}
	for i := range 20 {
		c.write(fmt.Sprint("behind", i), []byte("stays"))
	}
	for range 100 {
		c.write("k", make([]byte, 100))
	}
	f.apply()
	c.advance(10 * time.Second)
	f.clean()
	compacted := f.p.current().Bases(0, 230)
	before := f.values()
	f.damageAt(210) // together with the gap in front of it
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(100 * time.Millisecond); i == 100 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	if bases := f.p.current().Bases(0, 230); len(bases) < len(compacted)+3 {
		t.Errorf("segments at %v, were at %v: the repair fitted into one file", bases, compacted)
	}
	after := f.values()
	for off, v := range before {
		if after[off] != v {
			t.Errorf("offset %d: %q, was %q", off, after[off], v)
		}
	}
}

// DeleteRecords has moved the log start of a compacted partition into the middle of a batch. Then
// one bad block elsewhere must still be repaired from the other replica.
func TestRepairWithALogStartWithinABatch(t *testing.T) {
	for _, start := range []int64{3, 4} { // where a batch begins, and in the middle of it
		t.Run(fmt.Sprint(start), func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} }) // compact,delete
			c.elect(0, false)
			for i := range 10 {
				b := record.NewBuilder()
				for j := range 3 {
					b.Add(1_700_000_000_000, fmt.Appendf(nil, "stays%d-%d", i, j), fmt.Appendf(nil, "%050d", i))
				}
				batch, err := b.Build()
				if err != nil {
					t.Fatal(err)
				}
				c.leader.p.Produce(batch, nil)
				c.flow()
			}
			c.write("gone", nil)
			for i := range 100 {
				c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
			}
			c.leader.p.DeleteRecords(start, func(_ int64, err error) {
				if err != nil {
					t.Error(err)
				}
			})
			c.flow()
			f := c.nodes[1]
			c.advance(10 * time.Second)
			for range 2 {
				f.clean()
				c.advance(time.Second)
			}
			f.damageAt(15)
			c.advance(5 * time.Minute)
			if d := f.p.Damage(); len(d) > 0 {
				t.Errorf("still damaged after five minutes, with a sound replica beside it: %+v", d)
			}
		})
	}
}

// The same for a replica whose records differ from the others'. It serves nothing until it has
// fetched them again.
func TestADifferingReplicaWithALogStartWithinABatch(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.leader.p.DeleteRecords(4, func(_ int64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	c.flow()
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(10)
	differs := integrity.Message{Kind: integrity.PointDiffers, To: c.leader.p.HighWatermark()}
	c.leader.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: differs.Encode()}, c.peer(0, 2)) // the leader compares
	c.advance(5 * time.Minute)
	if d := bad.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged after five minutes: %+v", d)
	}
}

// cleanedBeforeDamage compacts the second replica twice, which removes what was deleted or aborted
// at the log's start, and its tombstone or marker. Then a bit changes in the first batch that is
// left. The leader, which has not compacted yet, repairs it.
func cleanedBeforeDamage(t *testing.T, c *cluster) (f *node) {
	t.Helper()
	for i := range 60 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%0200d", i))
	}
	f = c.nodes[1]
	f.apply()
	c.advance(10 * time.Second)
	f.clean()
	c.advance(time.Second)
	f.clean()
	if old, ok := f.values()[0]; ok {
		t.Fatalf("offset 0 still holds %q", old)
	}
	if err := f.fs.FlipBit(path.Join(f.p.current().Dir(), "00000000000000000000.log"), record.BatchOverhead+3, 3); err != nil {
		t.Fatal(err)
	}
	f.scrub()
	if len(f.p.Damage()) == 0 {
		t.Fatal("the damage was not found")
	}
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(500 * time.Millisecond); i == 100 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	for range 3 { // what came back with its tombstone or marker goes again
		f.clean()
		c.advance(time.Minute)
	}
	return f
}

// A record was deleted by a tombstone. It must not come back for good when the log's first batch is
// repaired.
func TestRepairOfTheFirstBatchBringsNoDeletedRecordBack(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	c.write("deleted", []byte("old"))
	for i := range 30 { // they stay, so that the tombstone is in another segment
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
	}
	c.write("deleted", nil)
	if got, ok := cleanedBeforeDamage(t, c).values()[0]; ok {
		t.Errorf("the deleted record is back: %q", got)
	}
}

// A transaction was aborted. Its record must not come back as one that readers of committed records
// get.
func TestRepairOfTheFirstBatchBringsNoAbortedRecordBack(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join = x.join
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	write := func(seq int32, key string) {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, seq, true
		batch, err := b.Add(1_700_000_000_000, []byte(key), []byte("x")).Build()
		if err != nil {
			t.Fatal(err)
		}
		c.leader.p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
		c.flow()
	}
	write(0, "aborted")
	for i := range 30 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0200d", i))
	}
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	x.number = 2 // the producer goes on, so that its first batch is not kept for its sequence
	write(1, "committed")
	if _, err := c.end(Ending{ProducerID: 5, Number: 2, Commit: true, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	f := cleanedBeforeDamage(t, c)
	got, ok := f.values()[0]
	aborted, err := f.p.current().Aborted(0, f.p.LastStable())
	if ok && len(aborted) == 0 {
		t.Errorf("the aborted record is back, and no marker says that it was aborted: %q, %v", got, err)
	}
}

// Two replicas of a compacted partition have one bad block each, at different places. Each holds a
// sound copy of what the other lacks, so both must become whole, as they do without compaction.
func TestTwoCompactedReplicasRepairEachOther(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		t.Run(fmt.Sprintf("compacted=%v", compacted), func(t *testing.T) {
			c := compactedCluster(t)
			for i := range 60 {
				c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
			}
			c.write("gone", nil)
			for i := range 200 {
				c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
			}
			c.nodes[1].apply()
			c.advance(10 * time.Second)
			for pass := 0; compacted && pass < 2; pass++ { // the second pass removes the tombstone
				c.cleanedByAll()
			}
			if compacted == c.nodes[0].has("gone=") {
				t.Fatalf("the tombstone is there: %v", !compacted)
			}
			c.nodes[0].damageAt(25)
			c.nodes[1].damageAt(50)
			for range 600 {
				c.advance(500 * time.Millisecond)
				if len(c.nodes[0].p.Damage())+len(c.nodes[1].p.Damage()) == 0 {
					return
				}
			}
			for _, nd := range c.nodes {
				t.Errorf("node %d is still damaged after five minutes: %+v", nd.id, nd.p.Damage())
			}
		})
	}
}

// One replica of a compacted partition has one bad block, and the other replica is lost for good
// while that is being repaired. Only the records in the block may be missing then.
func TestOneBadBlockCostsNoMoreThanItself(t *testing.T) {
	c := compactedCluster(t)
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.cleanedByAll()
	answers := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			answers++
		}
		if answers > 1 { // the other replica is gone after its first answer
			return 0
		}
		return 1
	}
	c.nodes[0].damageAt(25)
	c.advance(5 * time.Minute)
	if lost := c.nodes[0].readAll(); lost > 1 {
		t.Errorf("%d offsets can't be read because of one bad record: %+v", lost, c.nodes[0].p.Damage())
	}
}
