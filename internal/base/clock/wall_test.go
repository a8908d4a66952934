package clock

import (
	"testing"
	"time"
)

func TestShiftWall(t *testing.T) {
	const year = 365 * 24 * time.Hour
	now := time.Now()
	for _, by := range []time.Duration{0, time.Millisecond, -time.Hour, 30 * year, -60 * year} {
		shifted := ShiftWall(now, by)
		if got := time.Duration(shifted.UnixNano() - now.UnixNano()); got != by {
			t.Errorf("the wall time has moved by %v, want %v", got, by)
		}
		if got := shifted.Sub(now); got != 0 {
			t.Errorf("a shift by %v has moved the monotonic time by %v", by, got)
		}
		if stored := now.Round(0); ShiftWall(stored, by).Sub(stored) != by {
			t.Errorf("a time without a monotonic reading has not moved by %v", by)
		}
	}
}
