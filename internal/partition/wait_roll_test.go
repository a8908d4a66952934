package partition

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The maintenance of a compacted topic may close the active segment right after an append, before the applier goes on.
func TestANewSegmentWakesAFetchAfterMaintenanceHasClosedTheLastOne(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p
	log := p.current()
	muchLater := c.clk.Now().Add(1000 * 24 * time.Hour)

	var maintenance sync.WaitGroup
	var done atomic.Bool
	defer maintenance.Wait()
	defer done.Store(true)
	maintenance.Go(func() {
		for !done.Load() {
			log.CloseOld(muchLater)
		}
	})

	for round := range 3000 {
		offset := p.HighWatermark()
		w := NewWaiter()
		p.Watchers().Add(new(Watch), w, p.Watchers().Version(), false)
		w.Await(1 << 20)

		log.CloseOld(muchLater)
		c.send(batchSpec{records: 2})
		c.flow()
		if offset == 0 {
			continue
		}

		res, err := measureFrom(p, offset-1)
		if err != nil {
			t.Fatal(err)
		}
		if res.More && !fired(w) {
			t.Fatalf("round %d: the response can't grow beyond its %d bytes, but the fetch sleeps on", round, res.Available)
		}
	}
}
