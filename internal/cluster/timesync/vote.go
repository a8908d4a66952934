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
	earliest, latest time.Duration
	// confirmed says that other nodes have vouched for the time. The bounds are then equal.
	confirmed bool
}

// ballot is the input of one comparison.
type ballot struct {
	nodes   int // in the cluster
	current estimate
	machine time.Duration // this node's wall clock
	// floor is a time that has certainly passed, because the node has saved it before its restart.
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

	trusted, ok := b.continued()
	if !ok {
		trusted, ok = agreed(clocks)
	}
	if !ok {
		return b.interval(clocks)
	}
	trusted = corrected(trusted, clocks, b.nodes/2+1)
	if (b.machine - trusted).Abs() <= tolerance {
		trusted = b.machine // NTP is more precise than a comparison.
	}
	return estimate{earliest: trusted, latest: trusted, confirmed: true}
}

// continued returns a time that was confirmed before, on this node or on a peer. If such times
// differ, the latest is right: a monotonic clock stops while its machine is suspended, but it never
// jumps ahead.
func (b ballot) continued() (trusted time.Duration, ok bool) {
	trusted, ok = b.current.latest, b.current.confirmed
	for _, p := range b.peers {
		if p.confirmed && (!ok || p.trusted-trusted > tolerance) {
			trusted, ok = p.trusted, true
		}
	}
	return trusted, ok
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

// supporters counts the clocks that are not wrong if t is right.
func supporters(t time.Duration, clocks []time.Duration) (n int) {
	for _, c := range clocks {
		if (c - t).Abs() <= MaxSkew {
			n++
		}
	}
	return n
}

// interval returns the span of the sorted clocks that may be right.
func (b ballot) interval(clocks []time.Duration) estimate {
	first := slices.IndexFunc(clocks, func(c time.Duration) bool { return c >= b.floor-MaxSkew })
	return estimate{earliest: clocks[max(first, 0)], latest: clocks[len(clocks)-1]}
}
