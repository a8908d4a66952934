package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// BenchmarkProduceToApplied sends 64 KB batches of 1 KB records to six partitions of one node,
// eight in flight each, and waits for their results: validation, merging, log with fsync, apply.
// Compare B/op with bytes/op for the memory allocated per byte. The batch itself, which the server
// takes from a pool, is 1.0 of it.
func BenchmarkProduceToApplied(b *testing.B) {
	for _, disk := range []string{"mem", "os"} {
		b.Run(disk, func(b *testing.B) { benchProduce(b, disk) })
	}
}

func benchProduce(b *testing.B, disk string) {
	const parts, window = 6, 8
	dir := b.TempDir()
	c := &realCluster{t: b, parts: parts, firstG: 10, tune: func(o *wal.Options, l *Limits, cfg *TopicConfig) {
		o.Dir, o.FileBytes = dir+"/wal", 64<<20
		*l = Limits{}
		cfg.Segment = segment.Config{SegmentBytes: 256 << 20, RetentionBytes: -1, RetentionAge: -1}
	}}
	n := &realNode{c: c, fs: vfs.OS{}, dir: dir + "/topics"}
	if disk == "mem" {
		n.fs = vfs.NewMem(1)
	}
	c.nodes = []*realNode{n}
	n.start()
	defer n.stop()
	batch := makeBatch(b, batchSpec{records: 64, value: strings.Repeat("x", 1000)})
	for i := range parts {
		c.leader(i)
	}
	b.SetBytes(int64(len(batch)))
	b.ReportAllocs()
	b.ResetTimer()
	var wg sync.WaitGroup
	for i := range parts {
		p := n.part(i)
		count := b.N / parts
		if i < b.N%parts {
			count++
		}
		wg.Go(func() {
			slots := make(chan struct{}, window)
			for range count {
				slots <- struct{}{}
				p.Produce(bytes.Clone(batch), func(r ProduceResult) {
					if r.Err != nil {
						b.Error(fmt.Errorf("produce: %w", r.Err))
					}
					<-slots
				})
			}
			for range window {
				slots <- struct{}{}
			}
		})
	}
	wg.Wait()
}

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
		st := newState()
		id, index := int64(0), uint64(0)
		observe := func(id int64) {
			index++
			// Ids come from blocks of 1,000 that three nodes have taken; a batch comes every 6 ms.
			h := record.Header{ProducerID: id/3%1000 + 1000*(id%3) + id/3000*3000, BaseOffset: int64(index) * 2,
				LastOffsetDelta: 1, MaxTimestamp: 1_700_000_000_000 + int64(index)*6}
			if q := st.producers.Get(h.ProducerID); q != nil {
				h.BaseSequence = q.LastSequence() + 1
			}
			st.producers.Observe(&h, index)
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
			b.ReportMetric(float64(st.producers.Bytes())/float64(st.producers.Len()), "counted-B/producer")
		})
		b.Run(fmt.Sprintf("checkpoint/%d", n), func(b *testing.B) {
			size := 0
			for range b.N {
				size = len(st.encode())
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
