package quota

import (
	"slices"
	"testing"
	"time"
)

// Thirty producers each send one batch and fall silent, but keep their connections, as pooled producers do.
func TestAnIdleBurstDelaysALaterProducerByElevenSecondsAtMost(t *testing.T) {
	for _, size := range []float64{1, 9} {
		var b Budgets
		now := time.Unix(1e9, 0)
		burst := make([]Conn, 30)
		for i := range burst {
			b.Spend(now, ProduceRate, perSecond, &burst[i], 9)
		}

		wait := b.Spend(now.Add(time.Minute), ProduceRate, perSecond, &Conn{}, size)
		if most := time.Duration(maxInherited+size) * time.Second; wait > most {
			t.Errorf("a minute later, a batch worth %.0f s is throttled for %v, want at most %v", size, wait, most)
		}
	}
}

// The producers of the burst come back after their first throttle, so they look like steady traffic until they fall silent.
func TestAnIdleBurstOfSeveralBatchesDelaysNoBatchOfALaterProducer(t *testing.T) {
	var b Budgets
	begin := time.Unix(1e9, 0)
	burst := make([]Conn, 30)
	var throttles []time.Duration
	for i := range burst {
		throttles = append(throttles, b.Spend(begin, ProduceRate, perSecond, &burst[i], 9))
	}
	for i := range burst {
		b.Spend(begin.Add(throttles[i]), ProduceRate, perSecond, &burst[i], 9)
	}

	var later Conn
	now := begin.Add(slices.Max(throttles) + 15*time.Second)
	for batch := range 10 {
		wait := b.Spend(now, ProduceRate, perSecond, &later, 2)
		if wait > (maxInherited+2)*time.Second {
			t.Fatalf("batch %d is throttled for %v", batch, wait)
		}
		now = now.Add(wait)
	}
}

// Each worker runs one job after another. A job connects, sends some batches, serves every throttle in full, and closes.
// A new connection inherits little, so jobs exceed the quota, but by less the longer they are.
func TestShortJobsStayThrottled(t *testing.T) {
	const length = 20_000 * time.Second
	type worker struct {
		conn Conn
		next time.Time
		sent int // by its present job
	}

	for name, c := range map[string]struct {
		workers, batches int
		size, most       float64 // most is a multiple of the quota
	}{
		"jobs of one batch":     {workers: 30, batches: 1, size: 1, most: 2},
		"jobs of three batches": {workers: 30, batches: 3, size: 1, most: 1.6},
		"jobs of ten batches":   {workers: 30, batches: 10, size: 1, most: 1.2},
		"long jobs":             {workers: 30, batches: 100, size: 1, most: 1.05},
		"large batches":         {workers: 10, batches: 3, size: 9, most: 2},
		"many workers":          {workers: 200, batches: 10, size: 1, most: 1.6},
	} {
		var b Budgets
		begin := time.Unix(1e9, 0)
		var workers []*worker
		for i := range c.workers {
			// The first jobs differ in length, so that the workers do not all close at once.
			workers = append(workers, &worker{next: begin, sent: i % c.batches})
		}

		var sum float64
		for {
			w := slices.MinFunc(workers, func(a, b *worker) int { return a.next.Compare(b.next) })
			now := w.next
			if now.Sub(begin) >= length {
				break
			}

			if w.sent == c.batches {
				b.Close(&w.conn)
				w.sent = 0
				w.next = now.Add(b.Wait(now, ProduceRate, perSecond, &w.conn))
				continue
			}
			w.next = now.Add(b.Spend(now, ProduceRate, perSecond, &w.conn, c.size) + time.Millisecond)
			w.sent++
			sum += c.size
		}

		if sum > c.most*length.Seconds() {
			t.Errorf("%s: %.2f times the quota", name, sum/length.Seconds())
		}
	}
}
