package chroniktest_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/chronik-go/chronik/chroniktest"
)

// BenchmarkStart measures what a server costs a test: the time to start one, with a topic, and to
// end it; and what it holds while it runs.
func BenchmarkStart(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			var before, after runtime.MemStats
			var heap, goroutines float64
			for b.Loop() {
				b.StopTimer()
				runtime.GC()
				runtime.ReadMemStats(&before)
				idle := runtime.NumGoroutine()
				b.StartTimer()
				srv := chroniktest.Start(b, chroniktest.Nodes(nodes), chroniktest.Topic("orders", 3))
				b.StopTimer()
				runtime.GC()
				runtime.ReadMemStats(&after)
				heap += float64(after.HeapAlloc) - float64(before.HeapAlloc)
				goroutines += float64(runtime.NumGoroutine() - idle)
				b.StartTimer()
				srv.Kill()
			}
			b.ReportMetric(heap/float64(b.N)/1024, "KiB")
			b.ReportMetric(goroutines/float64(b.N), "goroutines")
		})
	}
}
