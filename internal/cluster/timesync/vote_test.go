package timesync

import (
	"testing"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

func confirmedAt(t time.Duration) estimate {
	return estimate{earliest: t, likely: t, latest: t, confirmed: true}
}

// unconfirmed returns peers that have just started.
func unconfirmed(clocks ...time.Duration) (peers []sample) {
	for _, c := range clocks {
		peers = append(peers, sample{trusted: c, machine: c, known: never})
	}
	return peers
}

func TestVote(t *testing.T) {
	running := confirmedAt(0)
	for name, c := range map[string]struct {
		ballot
		want estimate
	}{
		"a jump of this clock":                {ballot{nodes: 3, current: running, machine: year, peers: unconfirmed(0, 0)}, running},
		"a jump of a majority":                {ballot{nodes: 3, current: running, machine: year, peers: unconfirmed(year)}, confirmedAt(year)},
		"a majority is set back":              {ballot{nodes: 3, current: running, peers: unconfirmed(-day, -day)}, confirmedAt(-day)},
		"two of five are no majority":         {ballot{nodes: 5, current: running, machine: year, peers: unconfirmed(year)}, running},
		"most nodes are lost with their rack": {ballot{nodes: 15, current: running, peers: []sample{{confirmed: true}}}, running},
		"a start during that outage":          {ballot{nodes: 15, peers: []sample{{confirmed: true}}}, running},
		"two different jumps":                 {ballot{nodes: 3, current: running, peers: unconfirmed(year, 2*year)}, running},
		"a small step of this clock":          {ballot{nodes: 3, current: running, machine: tolerance, peers: unconfirmed(0, 0)}, confirmedAt(tolerance)},
		"unsynchronized clocks":               {ballot{nodes: 3, peers: unconfirmed(time.Minute, 3*time.Minute)}, confirmedAt(time.Minute)},
		"a start beside a running peer":       {ballot{nodes: 3, machine: year, peers: []sample{{confirmed: true}}}, running},
		"a start beside a wrong one":          {ballot{nodes: 3, peers: []sample{{machine: year, confirmed: true}}}, running},
		"a start beside an equal clock":       {ballot{nodes: 5, peers: unconfirmed(0)}, running},
		"a start beside a different clock":    {ballot{nodes: 3, peers: unconfirmed(day)}, estimate{latest: day}},
		"a clock long after the saved time":   {ballot{nodes: 3, peers: unconfirmed(year)}, estimate{}},
		"a clock long before the saved time":  {ballot{nodes: 3, machine: -year, saved: bounds{-day, -day}, peers: unconfirmed(0)}, estimate{}},
		"no saved time":                       {ballot{nodes: 3, saved: never, peers: unconfirmed(year)}, estimate{latest: year}},
		"a time saved by a fast clock":        {ballot{nodes: 3, machine: day, saved: bounds{day, day}, peers: unconfirmed(0)}, estimate{likely: day, latest: day}},
		"a start beside the wrong side of a dispute": {
			ballot{nodes: 3, saved: never, peers: []sample{{trusted: 31 * day, machine: 31 * day, known: bounds{day, 31 * day}, confirmed: true}}},
			estimate{latest: 31 * day, confirmed: true},
		},
		"a suspended machine": {
			ballot{nodes: 3, current: confirmedAt(-day), machine: -day, peers: []sample{{confirmed: true}}},
			estimate{earliest: -day, likely: -day, confirmed: true},
		},
		"a start beside a time that may have drifted": {
			ballot{nodes: 3, peers: []sample{{trusted: day, machine: day, known: bounds{day, day}, confirmed: true}}},
			estimate{latest: day, confirmed: true},
		},
	} {
		if got := vote(c.ballot); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// The correct time is 0. It stays within the estimate whichever clock is wrong, whichever peers are
// absent, and whichever nodes have just started. Three clocks are enough to be certain of it.
func TestOneWrongClockNeverExcludesTheCorrectTime(t *testing.T) {
	for nodes := 3; nodes <= 7; nodes++ {
		for present := 2; present <= nodes; present++ {
			for running := range 1 << present {
				for wrong := range present {
					for _, skew := range []time.Duration{-20 * year, -day, -time.Minute, -2 * time.Second, 2 * time.Second, time.Minute, day, 20 * year} {
						all := make([]sample, present)
						all[wrong].machine = skew
						for i := range all {
							if all[i].confirmed = running&(1<<i) != 0; !all[i].confirmed {
								all[i].trusted = all[i].machine
							}
						}
						b := ballot{nodes: nodes, current: estimate{confirmed: all[0].confirmed}, machine: all[0].machine, saved: bounds{-2 * day, -2 * day}, peers: all[1:]}
						got := vote(b)
						if got.earliest > 0 || got.latest < 0 || got.confirmed != (present > 2 || running != 0) {
							t.Fatalf("%+v gives %+v", b, got)
						}
					}
				}
			}
		}
	}
}
