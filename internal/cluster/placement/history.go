package placement

import (
	"math"
	"time"
)

const (
	// lastingTolerance is the fraction by which a node's load must differ from its share throughout the delay. It is
	// twice the tolerance within which balancing leaves a node, so that the next small change causes no further moves.
	lastingTolerance = 2 * tolerance
	// rackDelay is how long the rack labels must be stable before replicas follow them.
	rackDelay = 15 * time.Minute
	// resizeFraction is the fraction by which a disk's size must change to count. Some file systems report a size that
	// varies a little.
	resizeFraction = 0.1
)

// History is what the balancer remembers about the nodes, by id, to tell a lasting imbalance from a passing one.
//
// The rule is that data are copied for an even load only to or from a node that is due. A node becomes due when it is
// added, when it is back after leaving, or when it has had an imbalance for the whole delay. It stops being due as soon
// as a plan finds nothing more to copy.
type History map[int32]NodeHistory

// NodeHistory is stored in the metadata as JSON. Its times are in milliseconds since 1970, or 0 for never.
type NodeHistory struct {
	Rack        string `json:"rack,omitempty"`
	RackChanged int64  `json:"rack_changed,omitempty"`
	DiskSize    int64  `json:"disk_size,omitempty"`
	DiskChanged int64  `json:"disk_changed,omitempty"`
	// Imbalances has that of the replica count first, and then that of the bytes.
	Imbalances [resources]Imbalance `json:"imbalances,omitzero"`
	Due        bool                 `json:"due,omitempty"`
}

// Imbalance says since when a node has been above or below its share without a break. It is zero for an even load.
type Imbalance struct {
	Above bool  `json:"above,omitempty"`
	Since int64 `json:"since,omitempty"`
	// Least is the smallest deviation since then, in percent of the share.
	Least int `json:"least,omitempty"`
}

// isDue reports whether to correct an imbalance whose deviation is now the given percentage. After the delay, it waits
// for a moment without a passing peak on top, which the moves would follow too. An imbalance that keeps growing has no
// such moment, so that takes at most another delay.
func (i Imbalance) isDue(percent int, now time.Time, delay time.Duration) bool {
	passed := now.Sub(time.UnixMilli(i.Since))
	isCalm := percent <= i.Least+100*tolerance
	return passed >= delay && (isCalm || passed-delay >= delay)
}

// Begin fills an empty history. It is not known which nodes were added lately, so those with less than half of their
// share count as added.
func (h History) Begin(s State) {
	for _, n := range newPlanner(s, 0).nodes {
		past := NodeHistory{Rack: n.Rack}
		for r := range resources {
			past.Due = past.Due || (n.load[r] < n.share[r]/2 && n.deviation(r) < -tolerance)
		}
		h[n.ID] = past
	}
}

// Note records the nodes that are new or leaving, and changes of racks and disk sizes.
func (h History) Note(nodes []Node, now time.Time) {
	for _, n := range nodes {
		past, known := h[n.ID]
		if !known {
			past = NodeHistory{Rack: n.Rack, Due: true}
		}
		past.note(n, now.UnixMilli())
		h[n.ID] = past
	}
}

func (past *NodeHistory) note(n Node, now int64) {
	past.Due = past.Due || n.Leaving

	if n.Rack != past.Rack {
		past.Rack = n.Rack
		past.RackChanged = now
	}

	change := max(n.DiskSize-past.DiskSize, past.DiskSize-n.DiskSize)
	if past.DiskSize == 0 {
		past.DiskSize = n.DiskSize
	} else if n.DiskSize > 0 && float64(change) >= resizeFraction*float64(past.DiskSize) {
		past.DiskSize = n.DiskSize
		past.DiskChanged = now
	}

	// A time in the future comes from a wrong clock, and must not prolong a wait.
	past.RackChanged = min(past.RackChanged, now)
	past.DiskChanged = min(past.DiskChanged, now)
	for r := range resources {
		past.Imbalances[r].Since = min(past.Imbalances[r].Since, now)
	}
}

// Measure records which nodes have an imbalance, and makes those due whose imbalance has lasted for the delay. It is to
// be called every few minutes. While a node is offline the shares are distorted, so the waits neither begin nor end.
func (h History) Measure(s State, now time.Time, delay time.Duration) {
	p := newPlanner(s, 0)
	if p.away() != nil {
		return
	}

	rackWait, diskWait := h.waits(now, delay)
	sharesAreStable := rackWait == 0 && diskWait == 0
	for i, uneven := range p.imbalances() {
		n := p.nodes[i]
		past := h[n.ID]
		for r := range resources {
			imbalance := &past.Imbalances[r]
			above := n.excess(r) > 0
			percent := int(math.Round(100 * math.Abs(n.deviation(r))))
			switch {
			case !uneven[r]:
				*imbalance = Imbalance{}
			case imbalance.Since == 0 || imbalance.Above != above:
				*imbalance = Imbalance{Above: above, Since: now.UnixMilli(), Least: percent}
			default:
				imbalance.Least = min(imbalance.Least, percent)
				past.Due = past.Due || (sharesAreStable && imbalance.isDue(percent, now, delay))
			}
		}
		h[n.ID] = past
	}
}

// Postpone sets the waits of s and of its nodes. With a delay of 0 nothing waits.
func (h History) Postpone(s *State, now time.Time, delay time.Duration) {
	s.RackWait, s.DiskWait = h.waits(now, delay)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Wait = 0
		if delay == 0 || h[n.ID].Due {
			continue
		}

		wait := delay
		for _, imbalance := range h[n.ID].Imbalances {
			if imbalance.Since != 0 {
				wait = min(wait, remaining(imbalance.Since, now, delay))
			}
		}
		n.Wait = max(wait, s.DiskWait, time.Second) // Only Measure ends the wait.
	}
}

// Finish records that a plan for s is Complete. A node that could not receive replicas stays due.
func (h History) Finish(s State) {
	for _, n := range s.Nodes {
		if past := h[n.ID]; past.Due && n.receives() && !n.Degraded {
			past.Due = false
			past.Imbalances = [resources]Imbalance{}
			h[n.ID] = past
		}
	}
}

// waits returns how much longer the rack labels and the disk sizes must stay as they are.
func (h History) waits(now time.Time, delay time.Duration) (racks, disks time.Duration) {
	for _, past := range h {
		racks = max(racks, remaining(past.RackChanged, now, min(rackDelay, delay)))
		disks = max(disks, remaining(past.DiskChanged, now, delay))
	}
	return racks, disks
}

// remaining returns what is left of a wait that began at since, in milliseconds since 1970, or never if since is 0.
func remaining(since int64, now time.Time, wait time.Duration) time.Duration {
	if since == 0 {
		return 0
	}
	passed := max(0, now.Sub(time.UnixMilli(since)))
	return max(0, wait-passed)
}
