package remote

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

// Probes have 28 bytes, so they succeed where no real object does.
func TestABucketWithTooLittleBandwidthStaysLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		synctest.Wait()
		c.stores[0].putRate.Store(500_000)
		c.produce(5 * time.Second)

		slow := 0
		for range 60 {
			if latency, _ := c.measure(); latency > 900*time.Millisecond {
				slow++
			}
		}
		if slow > 4 {
			t.Errorf("in %d of 60 periods of two seconds, batches have waited for a second, and %d bytes went through the bucket",
				slow, c.services[0].Counters.BucketBytes.Load())
		}
	})
}

// A batch is a part of its request's frame, which may have megabytes for other topics. No budget counts that frame
// after the response.
func TestAReleasedBatchDoesNotKeepItsFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		c.stores[0].delete.Store(takes(time.Hour))

		frame := make([]byte, 8<<20)
		kept := weak.Make(&frame[0])
		batch := frame[:copy(frame, batchOf(make([]byte, 100)))]
		c.services[0].Hold(testGroup, batch, func() {})
		c.produce(250 * time.Millisecond)

		time.Sleep(4 * time.Second) // The batch is released, and its offers have expired.
		runtime.GC()
		if kept.Value() != nil {
			t.Errorf("the service keeps a frame of 8 MiB, and counts %d bytes", c.services[0].memory.InUse())
		}
	})
}
