package partition

import (
	"testing"
	"time"
)

func TestFlushesAreDeferredUpToAnAge(t *testing.T) {
	for _, c := range []struct {
		name        string
		partitions  int
		pressing    bool
		least, most time.Duration // until the last flush
	}{
		{"a few", 20, false, 5 * time.Second, 5 * time.Second},
		{"some", 100, false, 25 * time.Second, 25 * time.Second},
		{"many", 1000, false, 2 * time.Minute, 130 * time.Second},
		{"many, with too many bytes", 1000, true, 20 * time.Second, 25 * time.Second},
	} {
		var pacer flushPacer
		now := time.Unix(1000, 0)
		b := flushBacklog{interval: 5 * time.Second, partitions: c.partitions, oldest: now, pressing: c.pressing}
		for ; b.partitions > 0; b.partitions-- {
			now = latest(now, pacer.next(b))
			pacer.flushed(now, b)
		}

		if took := now.Sub(b.oldest); took < c.least || took > c.most {
			t.Errorf("%s: all are flushed after %v, want %v to %v", c.name, took, c.least, c.most)
		}
	}
}

// Six partitions with three replicas each get the same records at the same moments.
func TestEvenlyFilledReplicasWriteBackAtDifferentMoments(t *testing.T) {
	const (
		replicas = 18
		piece    = 256 << 10
		step     = piece / 32
		periods  = 10
	)

	for _, first := range []uint64{1, 1000, 1 << 40} {
		writebacks := map[uint64]int{}
		for written := int64(0); written < periods*piece; written += step {
			together := 0
			for id := first; id < first+replicas; id++ {
				if writebackDue(id, piece, written, written+step) {
					together++
					writebacks[id]++
				}
			}
			if together > 1 {
				t.Fatalf("ids from %d: %d replicas write back after %d bytes", first, together, written)
			}
		}

		for id := first; id < first+replicas; id++ {
			if writebacks[id] != periods {
				t.Errorf("replica %d wrote back %d times, want %d", id, writebacks[id], periods)
			}
		}
	}
}
