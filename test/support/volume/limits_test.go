package volume

import (
	"testing"
	"time"
)

func TestTheTighterLimitDecidesWhenOperationsComplete(t *testing.T) {
	for _, c := range []struct {
		name       string
		limits     Limits
		operations int
		bytes      int64
		want       time.Duration
	}{
		{"no limits", Unlimited, 1000, 256 << 10, 0},
		{"one operation", Small, 1, 4096, Small.Latency},
		{"a burst", Small, 50, 4096, Small.Latency},
		{"IOPS", Small, 500, 4096, time.Second - burst + Small.Latency},
		{"throughput", Narrow, 100, 220_000, time.Second - burst + Narrow.Latency},
	} {
		q := queue{limits: c.limits}

		// An idle hour earns no more than one burst.
		for _, now := range []time.Time{time.Unix(0, 0), time.Unix(3600, 0)} {
			var last time.Time
			for range c.operations {
				last = q.admit(now, c.bytes)
			}

			if got := last.Sub(now); got != c.want {
				t.Errorf("%s: the last operation completes after %v, want %v", c.name, got, c.want)
			}
		}
	}
}
