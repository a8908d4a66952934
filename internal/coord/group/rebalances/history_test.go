package rebalances

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func event(reason adminapi.RebalanceReason) Event {
	return Event{Rebalance: adminapi.Rebalance{Reason: reason}}
}

func TestWhichGroupsAreUnstable(t *testing.T) {
	type round = []adminapi.RebalanceReason
	leaves := round{adminapi.MemberJoined, adminapi.MemberRejoined, adminapi.MemberLeft}
	crashes := round{adminapi.MemberJoined, adminapi.SessionTimeout}
	rejoins := round{adminapi.MemberRejoined}

	for name, c := range map[string]struct {
		round             round
		times             int
		every             time.Duration
		oldMembers, alone bool
		detail            string
		want              int
	}{
		"a member flaps":             {round: leaves, times: 5, every: time.Second, want: 1},
		"a few restarts":             {round: leaves, times: 4, every: time.Second},
		"a rolling restart":          {round: leaves, times: 200, every: 20 * time.Second, oldMembers: true},
		"hourly deployments":         {round: leaves, times: 24, every: time.Hour},
		"a periodic job":             {round: leaves, times: 60, every: time.Minute, alone: true},
		"the only member crashes":    {round: crashes, times: 5, every: time.Minute, alone: true, want: 1},
		"the only member is slow":    {round: leaves, times: 5, every: 6 * time.Minute, alone: true, detail: "consumer poll timeout has expired.", want: 1},
		"Streams probes warm-ups":    {round: rejoins, times: 50, every: 10 * time.Minute},
		"Connect gets 50 connectors": {round: rejoins, times: 100, every: 3 * time.Second},
		"a member keeps rejoining":   {round: rejoins, times: 100, every: 10 * time.Second, want: 1},
	} {
		h := New(slog.New(slog.DiscardHandler))
		var now time.Duration
		for range c.times {
			now += c.every
			for _, reason := range c.round {
				e := event(reason)
				e.Emptied = c.alone
				e.Detail = c.detail
				if !c.oldMembers {
					e.Joined = now
				}
				h.Add("g", e, now)
			}
		}

		_, during := h.Unstable(now)
		_, after := h.Unstable(now + flapGap)
		if during != c.want || after != 0 {
			t.Errorf("%s: %d unstable groups, and %d later", name, during, after)
		}
	}
}

// In each run of a job, all of its members join, and then depart one by one.
func TestWhichPeriodicJobsAreUnstable(t *testing.T) {
	type departures = []adminapi.RebalanceReason
	left, crashed := adminapi.MemberLeft, adminapi.SessionTimeout

	for name, c := range map[string]struct {
		departures departures
		others     bool // another member stays in the group
		want       bool
	}{
		"two members":              {departures: departures{left, left}},
		"eight members":            {departures: slices.Repeat(departures{left}, 8)},
		"beside a running member":  {departures: departures{left, left}, others: true, want: true},
		"the first member crashes": {departures: departures{crashed, left}, want: true},
		"the last member crashes":  {departures: departures{left, crashed}, want: true},
		"another member crashes":   {departures: departures{left, crashed, left}, want: true},
	} {
		h := New(slog.New(slog.DiscardHandler))
		ever := false
		for run := range flapTimes {
			began := time.Duration(run) * time.Minute
			for range c.departures {
				h.Add("g", event(adminapi.MemberJoined), began)
			}

			for i, reason := range c.departures {
				now := began + time.Duration(i+1)*time.Second
				e := event(reason)
				e.Joined = began
				e.Emptied = i == len(c.departures)-1 && !c.others
				h.Add("g", e, now)

				_, unstable := h.Unstable(now)
				ever = ever || unstable > 0
			}
		}

		if _, unstable := h.Unstable(flapTimes * time.Minute); ever != c.want || (unstable > 0) != c.want {
			t.Errorf("%s: unstable at some time: %t; in the end: %d", name, ever, unstable)
		}
	}
}

func TestHistoryAndLogAreBounded(t *testing.T) {
	var log strings.Builder
	h := New(slog.New(slog.NewTextHandler(&log, nil)))
	e := event(adminapi.MemberJoined)
	e.Client = "\x1b[2J\n\xff" + strings.Repeat("x", 1000)

	const rounds = 5000
	for i := range rounds {
		e.Epoch = int32(i)
		h.Add("busy", e, 0)
		h.Add(fmt.Sprint("job-", i), e, 0)
	}

	busy := h.Of("busy")
	if len(busy) != maxEntries || busy[0].Epoch != rounds-1 || h.Of("job-0") != nil || h.bytes > maxBytes {
		t.Errorf("%d bytes, and the busy group has %v", h.bytes, busy)
	}
	if client := busy[0].Client; len(client) != maxText || !strings.HasPrefix(client, "?[2J??x") {
		t.Errorf("the client id is %q", client)
	}
	if lines := strings.Count(log.String(), "\n"); lines != nodeLines {
		t.Errorf("%d log lines in a minute", lines)
	}

	log.Reset()
	h.Add("busy", e, time.Minute)
	if !strings.Contains(log.String(), fmt.Sprint("suppressed=", rounds-groupLines)) {
		t.Errorf("the next minute's line is %q", log.String())
	}
}
