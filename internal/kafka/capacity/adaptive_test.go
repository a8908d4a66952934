package capacity

import (
	"context"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
)

// The limit of a key follows the time that batches take, and what exceeds it waits in line.
func TestAdaptiveLimitsFollowTheDisk(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	limits := NewAdaptive(semaphore.WindowConfig{Clock: clk, Start: 400, Least: 100, Most: 1600})
	never := func() time.Duration { return time.Hour }
	acquire := func(n int64) (Share, bool) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // no waiting
		return limits.Acquire(ctx, 7, n, never)
	}
	a, ok := acquire(1000)
	if !ok {
		t.Fatal("a batch that is larger than the limit is not taken by itself")
	}
	if _, ok := acquire(1); ok {
		t.Fatal("there is capacity beside it")
	}
	clk.Advance(time.Hour)
	b := limits.Add(7, 100) // sent again: it has waited
	a.Release(3*time.Second, true)
	if b.l.Size() != 200 {
		t.Errorf("after a slow batch the limit is %d", b.l.Size())
	}
	limits.Add(7, 1).Release(3*time.Second, true)
	if b.l.Size() != 200 {
		t.Errorf("a batch that was slow for the same reason halved the limit again: %d", b.l.Size())
	}
	got := make(chan Share)
	go func() {
		s, _ := limits.Acquire(t.Context(), 7, 150, never)
		got <- s
	}()
	for end := time.Now().Add(time.Minute); b.l.Waiting() == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("nothing waits in line within a minute")
		}
	}
	if _, ok := acquire(1); ok {
		t.Error("a small batch passed the one in line")
	}
	limits.Add(7, 50).Release(time.Millisecond, false)
	if b.l.Waiting() == 0 {
		t.Error("the limit grew with a batch that failed at once")
	}
	limits.Add(7, 50).Release(time.Millisecond, true) // a quick one, while another waits
	s := <-got
	if s.l != b.l || s.l.Size() != 250 {
		t.Errorf("the limit is %d after a quick batch", s.l.Size())
	}
	s.Release(time.Second, true)
	b.Release(time.Second, true)
	if len(limits.shard(7).limits) != 0 {
		t.Error("the limit of a key is kept that nothing uses")
	}
}
