package engine

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// wrongClock is the one machine whose wall clock may be far off.
type wrongClock struct {
	node *Node // nil until SetWrongClock is called
	by   time.Duration
}

// SetWrongClock lets a machine's wall clock be far off, until CorrectClock. Only one machine of a run
// has that fault, so each later call moves the clock of the first call's node.
func (w *Cluster) SetWrongClock(n *Node, by time.Duration) {
	w.CorrectClock()
	if w.wrongClock.node == nil {
		w.wrongClock.node = n
		w.After(0, w.checkClocks)
	}
	w.wrongClock.by = by
	w.wrongClock.node.JumpClock(by)
	w.Counts["clocks far off"]++
	w.Log("the clock of node %d is off by %v", w.wrongClock.node.ID, by)
}

// CorrectClock undoes SetWrongClock.
func (w *Cluster) CorrectClock() {
	if c := &w.wrongClock; c.by != 0 {
		c.node.JumpClock(-c.by)
		c.by = 0
	}
}

// checkClocks checks, until the cluster is healed, that no node with partitions follows the wrong clock. Such a node
// would delete records or expire deadlines too early, or give records old timestamps.
func (w *Cluster) checkClocks() {
	const slack = 30 * time.Minute // for the small jumps of all other clocks
	now := w.Clock.Now().Round(0)
	for _, n := range w.Members {
		if !n.Up() || n.Process.Core == nil || len(n.Process.Core.Partitions().Partitions()) == 0 {
			continue
		}
		trusted := n.Process.Core.Clock()
		if ahead := clock.Expiry(trusted).Sub(now); ahead > slack {
			w.Fail("node %d deletes by a time that is %v ahead", n.ID, ahead)
		}
		if len(w.Members) < 3 {
			continue
		}
		if ahead := clock.Earliest(trusted).Sub(now); ahead > slack {
			w.Fail("node %d checks deadlines against a time that is %v ahead", n.ID, ahead)
		}
		if behind := now.Sub(trusted.Now()); behind > slack {
			w.Fail("node %d stamps records with a time that is %v behind", n.ID, behind)
		}
	}
	if !w.Healed {
		w.After(10*time.Millisecond, w.checkClocks)
	}
}
