package partition

import (
	"testing"
	"time"
)

func TestFrequentMaintenanceForgetsNoConsumer(t *testing.T) {
	var polls followerPolls
	polls.note()
	for _, after := range []time.Duration{0, time.Millisecond, time.Second, pollMemory} {
		polls.age(time.Unix(1, 0).Add(after))
		if got, want := polls.recent(), after < pollMemory; got != want {
			t.Errorf("after %v: recent is %v, want %v", after, got, want)
		}
	}
}
