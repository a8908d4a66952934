package health

import "time"

// A node that leads most of the traffic has no equally loaded peer to be compared with, so it is compared with
// its own history. A load that it recently sustained at low latency does not explain high latency now.
const (
	// calmTime is how long a stage must sustain a load at low latency. It is longer than the latency window,
	// because the windowed latency is still low in the first seconds of an overload.
	calmTime = 2 * windowSeconds * time.Second
	// capacityTTL is how long a measured capacity remains valid.
	capacityTTL = 15 * time.Minute
)

// capacity is the highest throughput that a node's stage has sustained at low latency.
type capacity struct {
	work    uint64
	shownAt time.Time

	// calmSince is when the current period of low latency began, or zero outside one. least is the lowest
	// throughput in that period.
	calmSince time.Time
	least     uint64
}

func (a *capacity) observe(now time.Time, l load, threshold time.Duration) {
	if now.Sub(a.shownAt) > capacityTTL {
		a.work = 0
	}
	a.least = min(a.least, l.work)
	switch {
	case l.delay*slowerBy > threshold:
		a.calmSince = time.Time{}
	case a.calmSince.IsZero():
		a.calmSince = now
		a.least = l.work
	case now.Sub(a.calmSince) >= calmTime:
		a.calmSince = time.Time{}
		if a.least >= a.work {
			a.work = a.least
			a.shownAt = now
		}
	}
}

// capacities holds the capacity of each node, by stage. Disk capacity is not tracked: followers write as much
// as their leader, and the same number of bytes can need very different IOPS.
type capacities map[int32][stages]capacity

func (as capacities) observe(now time.Time, s *survey) {
	for id := range as {
		if s.reports[id] == nil {
			delete(as, id)
		}
	}
	for id := range s.reports {
		known, p := as[id], s.profileOf(id)
		known[Processor].observe(now, p[Processor], s.threshold)
		known[Network].observe(now, p[Network], s.threshold)
		as[id] = known
	}
}
