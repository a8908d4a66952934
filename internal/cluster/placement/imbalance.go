package placement

import "time"

const (
	// lastingTolerance is the fraction by which a node's load must differ from its share throughout the delay. It is
	// twice the tolerance within which balancing leaves a node, so that the next small change causes no further moves.
	lastingTolerance = 2 * tolerance
	// countInterval is how often the duration of an imbalance is updated, which is a write to the metadata.
	countInterval = time.Hour
	// longestGap is the longest time between two updates that counts. After a longer one, measurements were missed
	// or the clock has jumped, and nothing is known about the load meanwhile.
	longestGap = 2 * countInterval
	// resizeDelays is for how many delays changing disk sizes can postpone a correction. Some volumes change every day.
	resizeDelays = 7
)

// Imbalance says for how long a node has been seen above or below its share. It is zero for an even load.
type Imbalance struct {
	Above bool `json:"above,omitempty"`
	// Lasted is the observed duration in milliseconds, up to the time Counted, in milliseconds since 1970.
	Lasted  int64 `json:"lasted,omitempty"`
	Counted int64 `json:"counted,omitempty"`
	// Least is the smallest deviation since the middle of the delay, in percent of the share.
	Least int `json:"least,omitempty"`
	// Due is set if the last measurement found that the imbalance must be corrected now.
	Due bool `json:"due,omitempty"`
}

// threshold returns the deviation at which the imbalance ends.
func (i Imbalance) threshold() float64 {
	if i.Due {
		return tolerance
	}
	return lastingTolerance
}

// uncounted returns the time since the last update, and whether it has been observed.
func (i Imbalance) uncounted(now time.Time) (gap time.Duration, observed bool) {
	gap = now.Sub(time.UnixMilli(i.Counted))
	return gap, i.Counted != 0 && gap >= 0 && gap <= longestGap
}

// age returns for how long the imbalance has been observed.
func (i Imbalance) age(now time.Time) time.Duration {
	age := time.Duration(i.Lasted) * time.Millisecond
	if gap, observed := i.uncounted(now); observed {
		age += gap
	}
	return age
}

// isDue reports whether to correct the imbalance. A measurement from before a gap does not count.
func (i Imbalance) isDue(now time.Time) bool {
	_, observed := i.uncounted(now)
	return i.Due && observed
}

// measured returns the imbalance after a measurement that has found a deviation, in percent of the share.
//
// After the delay, it waits for a moment without a passing peak on top, which the moves would follow too. An imbalance
// that keeps growing has no such moment, so that takes at most another delay.
func (i Imbalance) measured(above bool, percent int, now time.Time, delay time.Duration, disksChange bool) Imbalance {
	if i.Counted == 0 || i.Above != above {
		return Imbalance{Above: above, Counted: now.UnixMilli(), Least: percent}
	}

	age := i.age(now)
	if gap, observed := i.uncounted(now); !observed || gap >= countInterval {
		if i.Lasted < delay.Milliseconds()/2 {
			i.Least = percent // An imbalance takes time to build up, and its beginning says nothing about its size.
		}
		i.Lasted = age.Milliseconds()
		i.Counted = now.UnixMilli()
	}

	i.Least = min(i.Least, percent)
	switch {
	case disksChange:
		i.Due = age/resizeDelays >= delay
	case percent > i.Least+100*tolerance:
		i.Due = age/2 >= delay
	default:
		i.Due = age >= delay
	}
	return i
}

// wait returns the least time until the imbalance is due, if the disk sizes are stable after diskWait.
func (i Imbalance) wait(now time.Time, delay, diskWait time.Duration) time.Duration {
	age := i.age(now)
	if delay > age {
		return max(delay-age, diskWait)
	}
	return min(diskWait, resizeDelays*delay-age)
}
