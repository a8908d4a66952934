package config

import (
	"testing"
	"time"
)

func TestResetTimestamp(t *testing.T) {
	for value, want := range map[string]int64{"latest": -1, "earliest": -2, "by_duration:P1DT1H1M1.5S": 9_938_500, "by_duration:P9999999999999999999D": 0} {
		if got, ok := ResetTimestamp(value, time.UnixMilli(100_000_000)); !ok || got != want {
			t.Errorf("%s: %d, %v", value, got, ok)
		}
	}
	for _, value := range []string{"", "none", "by_duration", "by_duration:P", "by_duration:P1DT", "by_duration:-PT1H"} {
		if Groups.Validate(ShareOffsetReset, value) == nil {
			t.Errorf("%q is accepted", value)
		}
	}
}
