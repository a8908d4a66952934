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
)

// estimate is a node's knowledge of the time.
type estimate struct {
	// likely is the node's own view, which lies between the bounds.
	earliest, likely, latest time.Duration
	// confirmed says that other nodes have agreed with a time within the bounds. During a dispute, that time may
	// differ from the field likely.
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
	known := knowledge{saved: []bounds{b.saved}}
	if b.current.confirmed {
		all[0] = b.current.likely
		known.confirmed = append(known.confirmed, bounds{b.current.earliest, b.current.latest})
	}
	for _, p := range b.peers {
		all = append(all, p.trusted)
		if p.confirmed {
			known.confirmed = append(known.confirmed, p.known)
		} else {
			known.saved = append(known.saved, p.known)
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
	return known.plausible(all), len(known.confirmed) > 0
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
