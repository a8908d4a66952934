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

func TestSlowReadersLeaveRoomInTheCache(t *testing.T) {
	const chunkBytes, chunks = 1 << 20, 8
	clk := clock.NewSim(time.Unix(1_800_000_000, 0))
	c := NewCache(nil, clk, chunks*chunkBytes)
	chunk := func(from int64, lingers bool) request {
		return request{partKey: partKey{from: from}, size: chunkBytes - partOverhead, claims: true, lingers: lingers}
	}
	downloaded := func(r request) {
		p := &part{partKey: r.partKey, cost: chunkBytes, until: clk.Now().Add(claimTime)}
		p.at = c.order.PushBack(p)
		c.parts[p.partKey] = p
		c.bytes += p.cost
	}

	for from := range int64(chunks / 4 * 3) {
		downloaded(chunk(from, true))
		if _, err := c.try(chunk(from, true)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.try(chunk(chunks, true)); c.backoff == nil || err != error(c.backoff) {
		t.Errorf("another slow reader does not back off: %v", err)
	}

	quick := chunk(chunks, false)
	downloaded(quick)
	if _, err := c.try(quick); err != nil {
		t.Fatal(err)
	}
	if !c.shrink(c.bytes-chunkBytes, clk.Now()) || c.parts[quick.partKey] != nil {
		t.Error("a chunk is still protected after a large read")
	}
}
