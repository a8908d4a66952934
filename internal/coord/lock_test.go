package coord

import (
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestALongWaitForTheLockIsReported(t *testing.T) {
	w := newWorld(t, 1)
	clk := clock.NewSim(time.Unix(0, 0))
	queue := waits.NewMonitor(clk).Queue(waits.Coordinators)
	w.nodes[0].ReportWaitsTo(queue)

	var waiter sync.WaitGroup
	w.with(func(State) {
		waiter.Go(func() { w.with(func(State) {}) })
		poll.Until(t, time.Minute, "the second request waits", func() bool { return clk.Pending() > 0 })
		clk.Advance(waits.Long)
	})
	waiter.Wait()

	if got := queue.Status(); got.Totals.Waits != 1 || got.Waiting != 0 {
		t.Errorf("got %+v, want one wait that has ended", got)
	}
}
