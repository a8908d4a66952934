package timesync

import (
	"math"
	"slices"
	"time"
)

// longOutage is the distance from all known times beyond which a wrong clock is a likelier explanation than downtime.
const longOutage = 30 * 24 * time.Hour

// bounds is an interval in which the correct time was known to be.
type bounds struct{ earliest, latest time.Duration }

// never stands for a time that is unknown. It is centuries ago, so no clock is near it.
var never = bounds{math.MinInt64 / 2, math.MinInt64 / 2}

// near reports whether t is at most longOutage outside of the bounds.
func (b bounds) near(t time.Duration) bool {
	return t >= b.earliest-longOutage && t <= b.latest+longOutage
}

// after reports whether the bounds begin after t, by more than correct clocks differ.
func (b bounds) after(t time.Duration) bool { return t < b.earliest-MaxSkew }

// knowledge is what the nodes of a comparison knew about the time before it.
type knowledge struct {
	confirmed []bounds
	saved     []bounds // before their restarts
}

// current returns the known times, without the saved ones that a confirmed time has superseded. A confirmed time
// that is earlier supersedes nothing, because its machine may have been suspended.
func (k knowledge) current() []bounds {
	known := slices.Clone(k.confirmed)
	for _, saved := range k.saved {
		supersedes := func(confirmed bounds) bool { return !saved.after(confirmed.latest) }
		if !slices.ContainsFunc(k.confirmed, supersedes) {
			known = append(known, saved)
		}
	}
	return known
}

// plausible returns the times that are near any of the known ones. The others are left out, because a timestamp far in
// the future blocks its partition's retention. Any known time may stem from the wrong clock, so it never rules out a
// time that another admits.
//
// If no time can have followed from a known one, nothing shows which is right, and plausible returns all.
func (k knowledge) plausible(times []time.Duration) []time.Duration {
	known := k.current()
	follows := func(t time.Duration) bool {
		return slices.ContainsFunc(known, func(b bounds) bool { return b.near(t) && !b.after(t) })
	}
	if !slices.ContainsFunc(times, follows) {
		return times
	}

	return slices.DeleteFunc(slices.Clone(times), func(t time.Duration) bool {
		return !slices.ContainsFunc(known, func(b bounds) bool { return b.near(t) })
	})
}
