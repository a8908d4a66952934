package wal

import (
	"testing"
	"time"
)

func TestOnlyManySmallWritesToASlowDiskArePaced(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name             string
		writes           int
		bytes            int64
		sync, took, want time.Duration
	}{
		{"many small writes", 20, 20 << 10, 4 * ms, 4 * ms, 3 * ms},
		{"a commit that has queued", 20, 20 << 10, 4 * ms, 9 * ms, 0},
		{"a very slow disk", 20, 20 << 10, 500 * ms, 500 * ms, longestPause},
		{"a commit without a sync", 20, 20 << 10, 500 * ms, 0, longestPause},
		{"a quick disk", 20, 20 << 10, ms, ms, 0},
		{"a few clients", 3, 3 << 10, 4 * ms, 4 * ms, 0},
		{"a bulk load", 20, 1 << 20, 4 * ms, 4 * ms, 0},
	} {
		p := pace{began: time.Unix(1000, 0), writes: c.writes, bytes: c.bytes}
		if got := p.pause(p.began.Add(c.took), c.sync); got != c.want {
			t.Errorf("%s: a pause of %v, want %v", c.name, got, c.want)
		}
	}
}
