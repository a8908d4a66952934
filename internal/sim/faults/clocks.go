package faults

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/sim/engine"
)

// clockJump moves the wall clock of a machine forward or back. Any clock may jump by a minute, and one
// at a time by up to twenty years.
func clockJump(w *Nemesis, r *rand.Rand) bool {
	const day = 24 * time.Hour
	n := w.anyNode(r)
	by := engine.Between(r, -time.Minute, time.Minute)
	changing := w.Change != nil && !w.Change.over
	if r.IntN(4) == 0 || changing {
		n.JumpClock(by)
		return true
	}
	if len(w.Members) < 3 {
		// A cluster of fewer than three nodes can't outvote a wrong clock. It is protected only against forward jumps of
		// more than a day,
		// and only once its nodes have saved a time.
		if slices.ContainsFunc(w.Members, func(n *engine.Node) bool { return !n.Up() || !n.Process.Registered || n.Full }) {
			return false
		}
		by += engine.Pick(r, 2*day, 365*day, 20*365*day)
	} else {
		by += engine.Pick(r, 2*time.Hour, 30*day, 365*day, 20*365*day) * engine.Pick[time.Duration](r, -1, 1)
	}
	w.SetWrongClock(n, by)
	return true
}

// clockDrift makes the clock of a machine run too fast or too slow.
func clockDrift(w *Nemesis, r *rand.Rand) bool {
	w.anyNode(r).SetClockRate(uniform(r, 0.7, 0.6))
	return true
}

// PlanClockJumps draws several clock jumps, in addition to those of PlanFaults.
func PlanClockJumps(r *rand.Rand, chaos time.Duration) (plan []Event) {
	kind := &fault{name: "clock jump", strike: clockJump}
	for range 4 {
		plan = append(plan, Event{engine.UpTo(r, chaos), kind, r.Uint64()})
	}
	return plan
}
