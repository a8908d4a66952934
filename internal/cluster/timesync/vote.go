package timesync

import (
	"math"
	"slices"
	"time"
)

const (
	// tolerance is the difference up to which two clocks count as equal.
	tolerance = time.Second
	// MaxSkew is the difference beyond which a clock counts as wrong. Object stores reject requests
	// that are signed with a clock that is off by 15 minutes.
	MaxSkew = 10 * time.Minute
	// longOutage is the distance from all known times beyond which a wrong clock is a likelier explanation than downtime.
	longOutage = 30 * 24 * time.Hour
)

// bounds is an interval in which the correct time was known to be.
type bounds struct{ earliest, latest time.Duration }

// never stands for a time that is unknown. It is centuries ago, so no clock is near it.
var never = bounds{math.MinInt64 / 2, math.MinInt64 / 2}

// near reports whether t is at most longOutage outside of the bounds.
func (b bounds) near(t time.Duration) bool {
	return t >= b.earliest-longOutage && t <= b.latest+longOutage
}

// estimate is a node's knowledge of the time.
type estimate struct {
	// likely is the node's own view, which lies between the bounds.
	earliest, likely, latest time.Duration
	// confirmed says that the bounds include a time that derives from one that other nodes have agreed with. During a
	// dispute that need not be likely.
	confirmed bool
}

// exactly returns an estimate without uncertainty.
func exactly(t time.Duration) estimate { return estimate{earliest: t, likely: t, latest: t} }

// disputed reports whether a peer contradicts the confirmed time. That happens if a monotonic clock
// runs at the wrong rate or has stood still, and no third node decides.
func (e estimate) disputed() bool { return e.confirmed && e.earliest != e.latest }

// certain reports whether the cluster agrees on the time.
func (e estimate) certain() bool { return e.confirmed && !e.disputed() }

// ballot is the input of one comparison.
type ballot struct {
	nodes   int // the cluster size
	current estimate
	machine time.Duration // this node's wall clock
	saved   bounds        // the time that the node has saved before its restart, or never
	peers   []sample      // of the peers that have responded; at least one
}

// vote returns the estimate that follows from a comparison.
func vote(b ballot) estimate {
	clocks := []time.Duration{b.machine}
	for _, p := range b.peers {
		clocks = append(clocks, p.machine)
	}
	slices.Sort(clocks)

	candidates, confirmed := b.candidates()
	for i, t := range candidates {
		candidates[i] = corrected(t, clocks, b.nodes/2+1)
	}
	e := exactly(candidates[0])
	if (b.machine - e.likely).Abs() <= tolerance {
		e = exactly(b.machine) // NTP is more precise than a comparison.
	}
	e.confirmed = confirmed
	for _, t := range candidates[1:] {
		if (t - e.likely).Abs() > tolerance {
			e.earliest = min(e.earliest, t)
			e.latest = max(e.latest, t)
		}
	}
	return e
}

// candidates returns the times that may be right, with the likeliest first. There is at least one. confirmed is false
// if the nodes disagree, and none of them has a confirmed time.
func (b ballot) candidates() (_ []time.Duration, confirmed bool) {
	all := []time.Duration{b.machine}
	var known []bounds
	if b.current.confirmed {
		all[0] = b.current.likely
		known = append(known, bounds{b.current.earliest, b.current.latest})
	}
	for _, p := range b.peers {
		all = append(all, p.trusted)
		if p.confirmed {
			known = append(known, bounds{p.trusted - p.earlier, p.trusted + p.later})
		}
	}

	t, ok := agreed(slices.Sorted(slices.Values(all)))
	switch {
	case ok && (t-all[0]).Abs() <= tolerance:
		return all[:1], true
	case ok:
		return []time.Duration{t}, true
	}

	// A confirmed time does not overrule a starting node's clock, because the confirmed time may have drifted since.
	confirmed = len(known) > 0
	return plausible(all, append(known, b.saved)), confirmed
}

// plausible returns the times that are near any of the known ones, or all times if none is. The others are left out,
// because a timestamp far in the future blocks its partition's retention.
//
// Any known time may stem from the wrong clock, so it can admit a time, but never rule out one that another admits.
func plausible(times []time.Duration, known []bounds) []time.Duration {
	var admitted []time.Duration
	for _, t := range times {
		if slices.ContainsFunc(known, func(b bounds) bool { return b.near(t) }) {
			admitted = append(admitted, t)
		}
	}
	if len(admitted) == 0 {
		return times
	}
	return admitted
}

// agreed returns the time on which sorted clocks agree. One wrong clock can't move the median of
// three or more beyond the correct ones.
func agreed(clocks []time.Duration) (_ time.Duration, ok bool) {
	if len(clocks) == 2 {
		return clocks[0], clocks[1]-clocks[0] <= tolerance
	}
	median := clocks[len(clocks)/2]
	return median, supporters(median, clocks) > len(clocks)/2
}

// corrected moves the trusted time if a majority of the cluster's clocks is ahead of it, or behind
// it. It moves only as far as that whole majority demands. The clocks are sorted.
func corrected(trusted time.Duration, clocks []time.Duration, majority int) time.Duration {
	if len(clocks) < majority {
		return trusted
	}
	atLeast := clocks[len(clocks)-majority]
	atMost := clocks[majority-1]
	moved := min(max(trusted, atLeast), atMost)
	if supporters(moved, clocks) < majority {
		return trusted
	}
	return moved
}

// supporters counts the clocks that are within MaxSkew of t.
func supporters(t time.Duration, clocks []time.Duration) (n int) {
	for _, c := range clocks {
		if (c - t).Abs() <= MaxSkew {
			n++
		}
	}
	return n
}
