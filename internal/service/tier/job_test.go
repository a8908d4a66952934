package tier

import (
	"testing"
	"time"
)

func TestThePauseAfterFailuresGrowsUntilTheyAreReported(t *testing.T) {
	const tick = time.Second
	for name, c := range map[string]struct{ last, check, want time.Duration }{
		"the first failure":    {0, 30 * tick, tick},
		"a later one":          {2 * tick, 30 * tick, 4 * tick},
		"the longest pause":    {16 * tick, 30 * tick, 30 * tick},
		"very frequent checks": {quietTicks * tick, tick, quietTicks * tick},
	} {
		if got := nextBackoff(c.last, tick, c.check); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
