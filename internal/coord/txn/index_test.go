package txn

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestIndexAgreesWithAMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var x index
	want := map[digest]int64{}
	for range 50_000 {
		d := digestOf(sinkID(rnd.IntN(5000)))
		offset, known := want[d]
		if got, found := x.offsetOf(d); found != known || found && got != offset {
			t.Fatalf("offset %d, %v; want %d, %v", got, found, offset, known)
		}

		var changed bool
		if rnd.IntN(3) == 0 {
			delete(want, d)
			changed = x.remove(d) == known
		} else {
			want[d] = rnd.Int64N(1 << 48)
			changed = x.put(d, want[d], 0) != known
		}
		if !changed || x.len != len(want) {
			t.Fatalf("%d entries, want %d; the result was right: %v", x.len, len(want), changed)
		}
	}
}

func TestIndexFindsTheRangeOfUnusedIDs(t *testing.T) {
	var x index
	for offset, updated := range []int64{9000, 1500, 9000, -1, 2999, 3000} {
		x.put(digestOf(sinkID(offset)), int64(offset), updated)
	}
	if first, last := x.unusedSince(2500); first != 1 || last != 4 {
		t.Errorf("offsets %d to %d", first, last)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestCountedMemoryCoversTheIndex(t *testing.T) {
	for _, ids := range []int{66_000, 100_000, 130_000} {
		before := liveHeap()
		var x index
		for i := range 2 * ids { // The second half replaces the first, as ids come and expire.
			x.put(digestOf(sinkID(i)), 0, 0)
			x.remove(digestOf(sinkID(i - ids)))
		}
		if taken := liveHeap() - before; taken > int64(x.len)*entryBytes {
			t.Errorf("%d ids take %d bytes", x.len, taken)
		}
		runtime.KeepAlive(x)
	}
}

func TestCountedMemoryCoversIDsAndOpenTransactions(t *testing.T) {
	const ids = 30_000
	s := &shard{coordinator: &Coordinator{cfg: Config{IDsPerShard: ids}}, open: map[digest]*openTransaction{}}
	s.ids = map[digest]*transaction{}
	s.coordinator.budgets.setLimits(1<<30, 1<<30)
	s.memory = s.coordinator.budgets.accounts(1)

	before := liveHeap()
	for i := range ids {
		id := s.add(sinkID(i))
		id.epoch = 0
		s.release(id)
		s.track(id.digest, &txnMetadata{state: Ongoing})
	}
	taken := liveHeap() - before

	if counted := s.memory.idle.used + s.memory.stored.used; taken > counted {
		t.Errorf("%d ids take %d bytes, and %d are counted", len(s.ids), taken, counted)
	}
}

// BenchmarkLoad measures what each idle id adds to a failover, apart from reading the disk.
func BenchmarkLoad(b *testing.B) {
	const ids = 100_000
	log := &randomLog{term: 1}
	f := newMetadata(1)
	f.epoch = 0
	for i := range ids {
		r := f.record(fmt.Sprintf("orders-sink-%d-%d", i%40, i/40))
		builder := record.NewBuilder()
		builder.Add(0, r.Key, r.Value)
		batch, _ := builder.Build()
		log.commit(batch)
	}

	replica := &randomReplica{l: log}
	c, err := New(Config{
		Clock: clock.NewSim(time.UnixMilli(0)), Partitions: func() int32 { return 1 }, Settings: defaultSettings(),
		Log: func(int32) (coord.Log, bool) { return replica, true }, End: func(Partition, partition.Ending, func(error)) {},
	})
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		log.term++
		c.Observe()
		for c.Step() {
		}
	}

	if used := c.IDUsage().Used; used == 0 {
		b.Fatal("nothing is loaded")
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/ids, "ns/id")
}
