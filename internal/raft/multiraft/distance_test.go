package multiraft

import (
	"testing"
	"time"
)

func TestAllowedLatency(t *testing.T) {
	const ms = time.Millisecond
	node := func(sync, backlog time.Duration) distance {
		return distance{sync: sync, backlog: backlog, roundTrips: []time.Duration{0}}
	}
	degraded := node(300*ms, 400*ms)
	degraded.degraded = true

	for _, c := range []struct {
		name          string
		nodes         []distance // this one first
		base, backlog time.Duration
	}{
		{"a slow peer", []distance{node(ms, 0), node(ms, 0), node(10*ms, 0)}, 60 * ms, 0},
		{"a degraded peer", []distance{node(ms, 0), node(ms, 0), degraded}, 6 * ms, 0},
		{"one peer's backlog", []distance{node(ms, 0), node(ms, 0), node(ms, 300*ms)}, 6 * ms, 0},
		{"both peers' backlogs", []distance{node(ms, 0), node(ms, 200*ms), node(ms, 300*ms)}, 6 * ms, 200 * ms},
		{"the only peer's backlog", []distance{node(ms, 0), node(ms, 300*ms)}, 6 * ms, 300 * ms},
		{"a long backlog here", []distance{node(ms, time.Minute)}, 6 * ms, mostBacklog},
	} {
		if base, backlog := allowedLatency(c.nodes[0], c.nodes[1:]); base != c.base || backlog != c.backlog {
			t.Errorf("%s: got %v and %v, want %v and %v", c.name, base, backlog, c.base, c.backlog)
		}
	}
}
