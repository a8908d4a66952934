package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// tenRecords returns a batch of about size bytes.
func tenRecords(size int) []byte {
	b := record.NewBuilder()
	for i := range int64(10) {
		b.Add(t0+i, fmt.Append(nil, "k", i), make([]byte, size/10-10))
	}
	return must(b.Build())
}

// warm returns a flushed log on the disk, whose bytes are in the page cache.
func warm(b *testing.B, batchBytes int, size int64) *replica {
	r, batch := onDisk(b, Config{SegmentBytes: 256 << 20}), tenRecords(batchBytes)
	for r.Size() < size {
		r.place(batch).Writeback(iosched.Flush, false)
	}
	return r.checkpoint()
}

// BenchmarkAppend includes a flush for every 64 MiB.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			r, batch := onDisk(b, Config{}), tenRecords(size)
			b.SetBytes(int64(len(batch)))
			b.ReportAllocs()
			for n := 1; b.Loop(); n++ {
				r.place(batch).Writeback(iosched.Flush, false)
				if n%(1<<30/size) == 0 {
					r.SetStart(all)
				}
				if n%(64<<20/size) == 0 {
					r.checkpoint()
				}
			}
		})
	}
}

// BenchmarkReadSequential fetches a MiB at a time: copied and checked, or as a span.
func BenchmarkReadSequential(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10} {
		r := warm(b, size, 256<<20)
		for _, spanFrom := range []int{0, MinSpan} {
			b.Run(fmt.Sprintf("%dKiB/span=%v", size>>10, spanFrom > 0), func(b *testing.B) {
				q, records := Request{Limit: r.State().End, MaxBytes: 1 << 20, Buf: make([]byte, 1<<20)}, int64(0)
				b.ReportAllocs()
				for b.Loop() {
					_, span, next, err := r.ReadSpan(q, spanFrom)
					if check(err); span != nil {
						span.Release()
					}
					q.Offset, records = next%q.Limit, records+next-q.Offset
				}
				b.SetBytes(records / int64(b.N) * r.Size() / q.Limit)
			})
		}
	}
}

// BenchmarkReadAtRandom fetches one batch, which costs a search in the index and a block's check.
func BenchmarkReadAtRandom(b *testing.B) {
	r := warm(b, 1<<10, 64<<20)
	b.ReportAllocs()
	for q := (Request{Limit: r.State().End, Buf: make([]byte, 4096)}); b.Loop(); q.Offset = (q.Offset + 7_368_787) % q.Limit {
		_, _, err := r.Read(q)
		check(err)
	}
}

// BenchmarkIdleLogs opens 10,000 small logs, and reports the heap that each takes: after the start,
// and after an append and a fetch.
func BenchmarkIdleLogs(b *testing.B) {
	const n = 10_000
	r, batch := onDisk(b, Config{}), tenRecords(1000)
	env := r.place(batch).checkpoint().env
	env.Files = files.NewCache(vfs.Unsynced{}, 256)
	path := func(i int) string { return filepath.Join(r.path, strconv.Itoa(i)) }
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / n
	}
	for b.Loop() {
		b.StopTimer()
		for i := range n {
			check(errors.Join(os.MkdirAll(path(i), 0o750), os.WriteFile(filepath.Join(path(i), r.segs[0].log.Name()), r.fetch(0), 0o640)))
		}
		logs := make([]replica, n)
		before := heap()
		b.StartTimer()
		for i := range logs {
			logs[i].Log = must(Open(env, path(i), Config{}, must(manifest.Decode(r.saved))))
		}
		b.StopTimer()
		b.ReportMetric(heap()-before, "bytes/log")
		for i := range logs {
			logs[i].place(batch).fetch(0)
		}
		b.ReportMetric(heap()-before, "bytes/active")
		for i := range logs {
			logs[i].Close()
		}
		b.StartTimer()
	}
}

// BenchmarkClean compacts a million records of 260 bytes, in batches of 60 and with ten records a
// key on average. MB/s refer to the size before.
func BenchmarkClean(b *testing.B) {
	for _, codec := range []record.Codec{record.None, record.LZ4} {
		b.Run(codec.String(), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				r, o := onDisk(b, Config{SegmentBytes: 16 << 20}), rules(0)
				rng, value := rand.New(rand.NewPCG(1, 2)), bytes.Repeat([]byte("0123456789abcdef"), 15)
				for r.State().End < 1<<20 {
					batch := record.NewBuilder()
					for range 60 {
						binary.BigEndian.PutUint64(value, rng.Uint64())
						batch.Add(t0, fmt.Append(nil, "key-", rng.IntN(100_000)), value)
					}
					r.place(build(codec, batch))
				}
				r.checkpoint()
				o.Map = compact.NewOffsetMap(128 << 20)
				b.StartTimer()
				b.SetBytes(r.compact(o).Before)
			}
		})
	}
}
