package objformat

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

func TestOnlyLastingSaturationIsReported(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_800_000_000, 0))
	c := NewCache(nil, clk, 1<<20)
	c.Waits = waits.NewMonitor(clk).Queue(waits.Downloads)
	c.running = maxDownloads

	for _, step := range []struct {
		saturated time.Duration
		want      int64
	}{{waits.Long / 2, 0}, {waits.Long / 2, 0}, {2 * waits.Long, 1}} {
		for range step.saturated / backoffTime {
			if _, err := c.try(request{size: 1}); err != error(c.backoff) {
				t.Fatalf("the reader does not back off: %v", err)
			}
			clk.Advance(backoffTime)
		}
		clk.Advance(time.Minute)

		if got := c.Waits.Status(); got.Totals.Waits != step.want || got.Waiting > 0 {
			t.Errorf("after %v of saturation: %+v", step.saturated, got)
		}
	}
}
