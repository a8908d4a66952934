package clock

import (
	"testing"
	"time"
)

func TestABackoffDoublesBetweenItsBounds(t *testing.T) {
	var pause time.Duration
	for _, want := range []time.Duration{3, 6, 12, 20, 20} {
		pause = Backoff{Min: 3, Max: 20}.Next(pause)
		if pause != want {
			t.Fatalf("the pause is %v, want %v", pause, want)
		}
	}
}
