package health

import (
	"testing"
	"time"
)

// Node 1 leads all partitions that have traffic, as with leader.racks.
func TestTheOnlyLeaderIsComparedWithItself(t *testing.T) {
	for _, c := range []struct {
		name        string
		before, now change
		calm        time.Duration
		want        string
	}{
		{"its network gets slow", network(1, 0, ms, 4<<20), network(1, 0, time.Second, 4<<20), time.Minute, "1 network 1s/1ms"},
		{"it is throttled", processor(1, ms, 800_000), processor(1, 400*ms, 500_000), time.Minute, "1 processor 400ms/1ms"},
		{"its load has grown", processor(1, ms, 800_000), processor(1, 400*ms, 1_000_000), time.Minute, ""},
		{"an overload has not shown at once", processor(1, ms, 1_000_000), processor(1, 400*ms, 1_000_000), 5 * time.Second, ""},
	} {
		s := cluster(3, c.now)
		s.capacities = capacities{}
		for at := time.Duration(0); at < c.calm; at += reportInterval {
			s.capacities.observe(time.Unix(1, 0).Add(at), cluster(3, c.before))
		}
		if got := text(s.detect(func(int32) bool { return false })); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
