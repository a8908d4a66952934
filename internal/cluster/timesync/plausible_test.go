package timesync

import (
	"slices"
	"testing"
	"time"
)

func TestPlausible(t *testing.T) {
	type times = []time.Duration
	at := func(t time.Duration) []bounds { return []bounds{{t, t}} }
	for name, c := range map[string]struct {
		knowledge
		times, want times
	}{
		"nothing is known":                 {knowledge{saved: []bounds{never}}, times{0, year}, times{0, year}},
		"far ahead":                        {knowledge{saved: at(-day)}, times{0, year}, times{0}},
		"far behind":                       {knowledge{saved: at(-day)}, times{-year, 0}, times{0}},
		"a fast clock has saved its time":  {knowledge{saved: at(day)}, times{day, 0}, times{day, 0}},
		"one too early, and one too late":  {knowledge{saved: at(-35 * day)}, times{-36 * day, 0}, times{-36 * day, 0}},
		"a peer has run more recently":     {knowledge{saved: append(at(-40*day), at(0)...)}, times{-40 * day, 0}, times{-40 * day, 0}},
		"a confirmed time is more recent":  {knowledge{confirmed: at(0), saved: at(-40 * day)}, times{-40 * day, 0}, times{0}},
		"a suspended machine is confirmed": {knowledge{confirmed: at(-40 * day), saved: at(0)}, times{0, -40 * day}, times{0, -40 * day}},
		"both sides of a dispute count":    {knowledge{confirmed: []bounds{{day, 31 * day}}}, times{0, 31 * day}, times{0, 31 * day}},
		"a dispute before the restart":     {knowledge{confirmed: at(0), saved: []bounds{{0, 20 * day}}}, times{40 * day, 0}, times{0}},
	} {
		if got := c.plausible(c.times); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
