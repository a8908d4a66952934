package backup

import (
	"testing"
	"time"
)

func TestVoidRoundsAreRepeatedWithLongerPausesAndHolds(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		void  int
		since time.Duration
		want  retry
	}{
		{1, 0, retry{pause: 250 * ms, hold: 500 * ms}},
		{2, time.Hour, retry{pause: time.Second, hold: 750 * ms}},
		{40, 19 * time.Minute, retry{pause: 30 * time.Second, hold: 750 * ms}},
		{5, 21 * time.Minute, retry{giveUp: true}},
	} {
		if got := decideRetry(c.void, c.since, time.Second); got != c.want {
			t.Errorf("%d rounds in %v: %+v, want %+v", c.void, c.since, got, c.want)
		}
	}
}
