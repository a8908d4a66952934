package placement

import (
	"fmt"
	"math"
	"time"
)

// Forecast tells an operator how much the balancer is about to copy, and what it postpones.
type Forecast struct {
	// Bytes is what the planned moves copy, with the further moves of the same partitions that must follow them.
	Bytes int64
	// Postponed are the moves that would follow if the cluster stayed as it is, and PostponedBytes is like Bytes.
	Postponed      []Move
	PostponedBytes int64
	// Until is the condition that they wait for, in words, or empty. Wait is the least time that this takes, if known.
	Until string
	Wait  time.Duration
	// Crowded is how many partitions keep several replicas in one rack, because the other racks have no room.
	Crowded int
}

// Foresee returns the forecast for the plan that Make returns for the same arguments. While a node is offline, it is not
// known which moves will be needed, so only Until says that balancing is postponed.
func Foresee(s State, most int) (f Forecast) {
	p := newPlanner(s, most)
	before := p.incoming()
	p.placeReplicas()
	f.Bytes = p.incoming() - before
	f.Crowded = p.crowded
	planned := len(p.plan.Moves)

	switch {
	case p.away() != nil:
		f.Until = fmt.Sprintf("node %d is back", p.away().ID)
		return f
	case s.RackWait > 0:
		f.Until = "the rack labels have stopped changing"
		f.Wait = s.RackWait
		p.spreadRacks()
	case s.DiskWait > 0:
		f.Until = "the disk sizes have stopped changing"
		f.Wait = p.endWaits()
	default:
		f.Until = "the imbalance has lasted long enough"
		f.Wait = p.endWaits()
	}

	p.balanceReplicas()
	if len(p.plan.Moves) == planned {
		return Forecast{Bytes: f.Bytes, Crowded: f.Crowded}
	}
	f.Postponed = p.plan.Moves[planned:]
	f.PostponedBytes = p.incoming() - before - f.Bytes
	return f
}

// incoming returns the bytes that are still to be copied to all nodes.
func (p *planner) incoming() (bytes int64) {
	for _, n := range p.nodes {
		bytes += n.Incoming
	}
	return bytes
}

// endWaits makes the nodes with an imbalance due, and returns the shortest of their waits, or 0 if none has waited.
func (p *planner) endWaits() time.Duration {
	shortest := time.Duration(math.MaxInt64)
	ended := false
	for i, uneven := range p.imbalances(nil) {
		n := p.nodes[i]
		countWaits := uneven[replicaCount] && !n.CountIsDue
		if n.Wait == 0 || (!countWaits && !uneven[storedBytes]) {
			continue
		}

		shortest = min(shortest, n.Wait)
		ended = true
		n.CountIsDue = n.CountIsDue || countWaits
		if uneven[storedBytes] {
			n.Wait = 0
		}
	}
	if !ended {
		return 0
	}
	return shortest
}
