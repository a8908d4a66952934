//go:build unix

package record

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"
)

// cpuTime returns the CPU time that the process has used. Other load on the machine changes it less
// than elapsed time.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkInspect measures Inspect with batches of 1 MB. Each batch that is produced costs this
// CPU time, and that of its CRC.
func BenchmarkInspect(b *testing.B) {
	for _, size := range []int{100, 1 << 10} {
		for _, c := range codecs {
			rng := rand.New(rand.NewPCG(1, 2))
			bd := NewBuilder()
			bd.Codec = c
			for BatchOverhead+len(bd.body)+size < 1_000_000 {
				v := make([]byte, 0, size+16)
				for len(v) < size {
					v = fmt.Appendf(v, "word%d ", rng.IntN(3000))
				}
				bd.Add(1_700_000_000_000, nil, v[:size])
			}
			batch, err := bd.Build()
			if err != nil {
				b.Fatal(err)
			}
			b.Run(fmt.Sprintf("%s/%dB", c, size), func(b *testing.B) {
				b.SetBytes(int64(BatchOverhead + len(bd.body)))
				b.ReportAllocs()
				began := cpuTime()
				for b.Loop() {
					if _, err := Inspect(batch, MaxInflated, anything); err != nil {
						b.Fatal(err)
					}
				}
				cpu := cpuTime() - began
				b.ReportMetric(float64(cpu)/float64(b.N)/float64(bd.Len()), "cpu-ns/record")
				b.ReportMetric(float64(b.N)*float64(BatchOverhead+len(bd.body))/1e6/cpu.Seconds(), "MB/cpu-s")
			})
		}
	}
}
