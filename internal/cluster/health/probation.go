package health

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A node that leads nothing may look healthy only because it has less load. It therefore stays suspected for a
// probation period, which doubles each time the fault recurs. The history is dropped after forgetAfter without
// a fault.
const (
	firstProbation   = 20 * time.Second
	longestProbation = 32 * firstProbation
	forgetAfter      = time.Hour
)

// record is a node's history of faults.
type record struct {
	finding   Finding
	faultAt   time.Time // when it was last found at fault
	probation time.Duration
	accused   bool
}

// records holds the fault history of each recently suspected node.
type records map[int32]*record

func (rs records) accuses(node int32) bool { return rs[node] != nil && rs[node].accused }

// update records the currently faulty nodes, and returns the suspects by ascending id. most limits their
// number.
func (rs records) update(now time.Time, found []Finding, most int) (accused []Finding) {
	for _, f := range found {
		if rs.accuses(f.Node) {
			rs[f.Node].finding = f
			rs[f.Node].faultAt = now
		}
	}
	for id, r := range rs {
		sound := now.Sub(r.faultAt)
		r.accused = r.accused && sound < r.probation
		if sound >= forgetAfter {
			delete(rs, id)
		}
	}
	for _, f := range found {
		if !rs.accuses(f.Node) && rs.makeRoom(now, f.Node, most) {
			rs.accuse(now, f)
		}
	}
	for _, r := range rs.accused() {
		f := r.finding
		// A short gap in an intermittent fault is not reported as a recovery.
		if sound := now.Sub(r.faultAt); sound >= windowSeconds*time.Second {
			f.Probation = r.probation - sound
		}
		accused = append(accused, f)
	}
	return accused
}

func (rs records) accuse(now time.Time, f Finding) {
	probation := firstProbation
	if earlier := rs[f.Node]; earlier != nil {
		probation = min(2*earlier.probation, longestProbation)
	}
	rs[f.Node] = &record{finding: f, faultAt: now, probation: probation, accused: true}
}

func (rs records) accused() []*record {
	all := slices.SortedFunc(maps.Values(rs), func(a, b *record) int { return cmp.Compare(a.finding.Node, b.finding.Node) })
	return slices.DeleteFunc(all, func(r *record) bool { return !r.accused })
}

// freeSlot reports whether one more node may be suspected, ending another node's probation early if necessary.
// For a node that was suspected before, it ends no probation before firstProbation has passed. Otherwise
// slowness that is caused by leader load would push the leaderships from node to node.
func (rs records) makeRoom(now time.Time, node int32, most int) bool {
	least := firstProbation
	if rs[node] == nil {
		least = slowSeconds * time.Second
	}
	accused := rs.accused()
	if len(accused) < most {
		return true
	}
	for _, r := range accused {
		if now.Sub(r.faultAt) >= least {
			r.accused = false
			return true
		}
	}
	return false
}
