package timesync

import (
	"slices"
	"time"
)

const (
	// tolerance is the difference up to which two clocks count as equal.
	tolerance = time.Second
	// MaxSkew is the difference beyond which a clock counts as wrong. Object stores reject requests
	// that are signed with a clock that is off by 15 minutes.
	MaxSkew = 10 * time.Minute
	// longOutage is the apparent downtime beyond which a wrong clock is the likelier explanation.
	longOutage = 30 * 24 * time.Hour
)

// estimate is a node's knowledge of the time.
type estimate struct {
	// likely is the node's own view, which lies between the bounds.
	earliest, likely, latest time.Duration
	// confirmed says that likely derives from a time that other nodes have agreed with.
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
	// floor is a time that has certainly passed, because the node has saved it before its restart.
	// Without a saved time it is centuries ago.
	floor time.Duration
	peers []sample // of the peers that have responded; at least one
}

// vote returns the estimate that follows from a comparison.
func vote(b ballot) estimate {
	clocks := []time.Duration{b.machine}
	for _, p := range b.peers {
		clocks = append(clocks, p.machine)
	}
	slices.Sort(clocks)

	candidates := b.candidates()
	if len(candidates) == 0 {
		return b.interval(clocks)
	}
	for i, t := range candidates {
		candidates[i] = corrected(t, clocks, b.nodes/2+1)
	}
	e := exactly(candidates[0])
	if (b.machine - e.likely).Abs() <= tolerance {
		e = exactly(b.machine) // NTP is more precise than a comparison.
	}
	for _, t := range candidates[1:] {
		if (t - e.likely).Abs() > tolerance {
			e.earliest = min(e.earliest, t)
			e.latest = max(e.latest, t)
		}
	}

	// A starting node's clock may dispute a confirmed time, but that confirms nothing. Another starting node would
	// otherwise give up its correct clock for this one.
	e.confirmed = b.current.confirmed || e.earliest == e.latest
	return e
}

// candidates returns the times that may be right, with the likeliest first. It returns none if the
// nodes disagree, and none of them has a confirmed time.
func (b ballot) candidates() []time.Duration {
	all := []time.Duration{b.machine}
	var confirmed []time.Duration
	if b.current.confirmed {
		all[0] = b.current.likely
		confirmed = append(confirmed, b.current.likely)
	}
	for _, p := range b.peers {
		all = append(all, p.trusted)
		if p.confirmed {
			confirmed = append(confirmed, p.trusted)
		}
	}
	t, ok := agreed(slices.Sorted(slices.Values(all)))
	switch {
	case ok && (t-all[0]).Abs() <= tolerance:
		return all[:1]
	case ok:
		return []time.Duration{t}
	}
	// A confirmed time does not overrule a starting node's clock, because the confirmed time may have drifted since.
	return b.plausible(all, confirmed)
}

// plausible filters the candidate times in all, whose first element is this node's time. It drops that element if it
// is unconfirmed and earlier than the saved time. It also drops the times that are far from every confirmed time.
func (b ballot) plausible(all, confirmed []time.Duration) []time.Duration {
	if !b.current.confirmed && b.beforeFloor(b.machine) {
		all = all[1:]
	}
	return slices.DeleteFunc(all, func(t time.Duration) bool {
		admits := func(c time.Duration) bool { return (t-c).Abs() <= longOutage || t > c && b.beforeFloor(c) }
		return !slices.ContainsFunc(confirmed, admits)
	})
}

func (b ballot) beforeFloor(t time.Duration) bool { return t < b.floor-MaxSkew }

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

// interval returns the span of the sorted clocks that may be right. Those that do not fit the saved
// time are left out, because a timestamp far in the future blocks its partition's retention.
func (b ballot) interval(clocks []time.Duration) estimate {
	tooLate := func(t time.Duration) bool { return t > b.floor+longOutage }
	for _, implausible := range []func(time.Duration) bool{b.beforeFloor, tooLate} {
		if rest := slices.DeleteFunc(slices.Clone(clocks), implausible); len(rest) > 0 {
			clocks = rest
		}
	}
	earliest, latest := clocks[0], clocks[len(clocks)-1]
	return estimate{earliest: earliest, likely: min(max(b.machine, earliest), latest), latest: latest}
}
