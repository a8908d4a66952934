package sharefetch

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
)

func TestWhichJobsCountAsWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		lag, locks int64
		waiting    share.Waiting
		want       bool
	}{
		"empty":                  {},
		"no worker":              {lag: 1, want: true},
		"all are running":        {lag: 2, locks: 2},
		"behind a scheduled job": {lag: 3, waiting: share.Waiting{Time: 1, Key: 2}},
		"behind a running job":   {lag: 3, locks: 1, waiting: share.Waiting{Key: 2}, want: true},
	} {
		if got := jobsWait(c.lag, c.locks, c.waiting); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestAStallEndsWithProgressOrAnEmptyQueue(t *testing.T) {
	var h queueHealth
	id := queueID{1, "g"}
	for _, step := range []struct {
		minute int64
		sample map[queueID]int64
		want   time.Duration
	}{
		{0, map[queueID]int64{id: 0}, 0},
		{4, map[queueID]int64{id: 0}, 0},
		{6, map[queueID]int64{id: 0}, 6 * time.Minute},
		{7, map[queueID]int64{id: 1}, 0},
		{8, nil, 0},
		{20, map[queueID]int64{id: 1}, 0},
		{25, map[queueID]int64{id: 1}, 5 * time.Minute},
	} {
		now := time.Unix(60*step.minute, 0)
		h.observe(step.sample, now)
		if got := h.stalled(id, now, func() (int64, bool) { return step.sample[id], true }); got != step.want {
			t.Errorf("minute %d: stalled for %v, want %v", step.minute, got, step.want)
		}
	}
}

func TestDropsAreForgottenADayAfterTheLatest(t *testing.T) {
	var h queueHealth
	id, start := queueID{1, "g"}, time.Unix(0, 0)
	h.addDrops(id, 2, start)
	h.addDrops(id, 1, start.Add(time.Hour))
	for hours, want := range []int64{3, 0} {
		h.observe(nil, start.Add(dropsKept+time.Duration(hours)*time.Hour))
		if got := h.dropped(id); got != want {
			t.Errorf("after a day and %d hours: %d, want %d", hours, got, want)
		}
	}
}
