package state

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// BenchmarkProducers measures what many idempotent producers cost a partition: one more batch, of a
// new producer or a known one, the memory, and a checkpoint. Only the first part of making a
// checkpoint holds the partition's lock.
func BenchmarkProducers(b *testing.B) {
	heap := func() float64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, n := range []int{1_000, 10_000, 100_000, 1_000_000} {
		before := heap()
		st := Empty()
		id, index := int64(0), uint64(0)
		observe := func(id int64) {
			index++
			// Ids come from blocks of 1,000 that three nodes have taken; a batch comes every 6 ms.
			h := record.Header{ProducerID: id/3%1000 + 1000*(id%3) + id/3000*3000, BaseOffset: int64(index) * 2,
				LastOffsetDelta: 1, MaxTimestamp: 1_700_000_000_000 + int64(index)*6}
			if q := st.Producers.Get(h.ProducerID); q != nil {
				h.BaseSequence = q.LastSequence() + 1
			}
			st.Producers.Observe(&h, index)
		}
		for range n {
			observe(id)
			id++
		}
		per := (heap() - before) / float64(n)
		b.Run(fmt.Sprintf("new/%d", n), func(b *testing.B) {
			for range b.N {
				observe(id)
				id++
			}
			b.ReportMetric(per, "heap-B/producer")
			b.ReportMetric(float64(st.Producers.Bytes())/float64(st.Producers.Len()), "counted-B/producer")
		})
		b.Run(fmt.Sprintf("checkpoint/%d", n), func(b *testing.B) {
			size := 0
			for range b.N {
				size = len(st.Encode())
			}
			b.ReportMetric(float64(size), "B")
		})
		b.Run(fmt.Sprintf("locked/%d", n), func(b *testing.B) {
			for range b.N {
				st.encoder()
			}
		})
		r := rand.New(rand.NewPCG(1, 1))
		b.Run(fmt.Sprintf("any/%d", n), func(b *testing.B) {
			for range b.N {
				observe(r.Int64N(int64(n)))
			}
		})
		runtime.KeepAlive(st)
	}
}
