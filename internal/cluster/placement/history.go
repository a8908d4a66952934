package placement

import (
	"math"
	"slices"
	"time"
)

const (
	// rackDelay is how long the rack labels must be stable before replicas follow them.
	rackDelay = 15 * time.Minute
	// resizeFraction is the fraction by which a disk's size must change to count. Some file systems report a size that
	// varies a little.
	resizeFraction = 0.1
)

// History is what the balancer remembers about the nodes, by id, to tell a lasting imbalance from a passing one.
//
// The rule is that data are copied for an even load only to or from a node that is due. An added node is due until a
// plan finds nothing more to copy for it. Any other node is due while it has an Imbalance that has been observed for the
// whole delay. If that is one of the replica count, only its count is due.
type History map[int32]NodeHistory

// NodeHistory is stored in the metadata as JSON. Its times are in milliseconds since 1970, or 0 for never.
type NodeHistory struct {
	Rack        string `json:"rack,omitempty"`
	RackChanged int64  `json:"rack_changed,omitempty"`
	DiskSize    int64  `json:"disk_size,omitempty"`
	DiskChanged int64  `json:"disk_changed,omitempty"`
	// Imbalances has that of the replica count first, and then that of the bytes.
	Imbalances [resources]Imbalance `json:"imbalances,omitzero"`
	// Added says that the node is new or has been leaving, and is still to get its share.
	Added bool `json:"added,omitempty"`
}

// Adopt begins the history of the nodes that have none. They may be new, or the history may be, as after an upgrade.
// So a node counts as added if it has less than half of its share of the replicas. Bytes would mislead because they
// swing, and internal topics because they may have grown onto the node already.
func (h History) Adopt(s State) {
	s.Partitions = slices.DeleteFunc(slices.Clone(s.Partitions), func(p Partition) bool { return p.Internal })
	s.Nodes = slices.Clone(s.Nodes)
	for i := range s.Nodes {
		// A node registers before it can receive replicas.
		s.Nodes[i].Up = true
		s.Nodes[i].Avoided = false
	}

	for _, n := range newPlanner(s, 0).nodes {
		if _, known := h[n.ID]; !known {
			lacksShare := n.load[replicaCount] < n.share[replicaCount]/2 && n.deviation(replicaCount) < -tolerance
			h[n.ID] = NodeHistory{Rack: n.Rack, Added: lacksShare}
		}
	}
}

// Note records which of the adopted nodes are leaving, and changes of their racks and disk sizes.
func (h History) Note(nodes []Node, now time.Time) {
	for _, n := range nodes {
		if past, known := h[n.ID]; known {
			past.note(n, now.UnixMilli())
			h[n.ID] = past
		}
	}
}

func (past *NodeHistory) note(n Node, now int64) {
	past.Added = past.Added || n.Leaving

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
}

// Measure updates the imbalances, and is to be called every few minutes. While a node is offline the shares are
// distorted, so it changes nothing and returns false.
func (h History) Measure(s State, now time.Time, delay time.Duration) bool {
	p := newPlanner(s, 0)
	if p.away() != nil {
		return false
	}

	_, diskWait := h.waits(now, delay)
	for i, uneven := range p.imbalances(h) {
		n := p.nodes[i]
		past := h[n.ID]
		for r := range resources {
			imbalance := &past.Imbalances[r]
			if !uneven[r] {
				*imbalance = Imbalance{}
				continue
			}
			percent := int(math.Round(100 * math.Abs(n.deviation(r))))
			*imbalance = imbalance.measured(n.excess(r) > 0, percent, now, delay, diskWait > 0)
		}
		h[n.ID] = past
	}
	return true
}

// Postpone sets the waits of s and of its nodes. With a delay of 0 nothing waits.
func (h History) Postpone(s *State, now time.Time, delay time.Duration) {
	s.RackWait, s.DiskWait = h.waits(now, delay)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		past := h[n.ID]
		n.CountIsDue = past.Imbalances[replicaCount].isDue(now)
		n.Wait = 0
		if delay == 0 || past.Added || past.Imbalances[storedBytes].isDue(now) {
			continue
		}

		wait := past.Imbalances[storedBytes].wait(now, delay, s.DiskWait)
		if !n.CountIsDue {
			wait = min(wait, past.Imbalances[replicaCount].wait(now, delay, s.DiskWait))
		}
		n.Wait = max(wait, time.Second) // Only Measure ends the wait.
	}
}

// Finish ends what was due in s for the nodes that a plan for s has nothing more to copy for.
func (h History) Finish(s State, plan Plan) {
	for _, n := range s.Nodes {
		past, known := h[n.ID]
		if !known || !slices.Contains(plan.Finished, n.ID) || past.Added && s.mayFindMoreFor(n) {
			continue
		}

		if n.Wait == 0 {
			past.Added = false
			past.Imbalances = [resources]Imbalance{}
		} else if n.CountIsDue {
			past.Imbalances[replicaCount] = Imbalance{}
		}
		h[n.ID] = past
	}
}

// mayFindMoreFor reports whether a plan may soon find moves for a node that it can't find now. That is so while a topic
// with data is briefly pinned by a client's assignment, and until the node has reported its disk as others have.
func (s *State) mayFindMoreFor(n Node) bool {
	pinned := slices.ContainsFunc(s.Partitions, func(p Partition) bool { return p.Assigned && p.Bytes > negligibleBytes })
	othersKnown := slices.ContainsFunc(s.Nodes, func(other Node) bool { return other.DiskSize > 0 })
	return pinned || n.DiskSize == 0 && othersKnown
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
