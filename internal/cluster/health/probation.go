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
	faultAt   time.Time // when the node was last found faulty
	probation time.Duration
	suspected bool
}

// records holds the fault history of each recently suspected node.
type records map[int32]*record

func (rs records) isSuspected(node int32) bool { return rs[node] != nil && rs[node].suspected }

// update records the currently faulty nodes, and returns the suspects by ascending id. most limits their
// number.
func (rs records) update(now time.Time, found []Finding, most int) (suspected []Finding) {
	for _, f := range found {
		if rs.isSuspected(f.Node) {
			rs[f.Node].finding = f
			rs[f.Node].faultAt = now
		}
	}
	for id, r := range rs {
		healthy := now.Sub(r.faultAt)
		r.suspected = r.suspected && healthy < r.probation
		if healthy >= forgetAfter {
			delete(rs, id)
		}
	}
	for _, f := range found {
		if !rs.isSuspected(f.Node) && rs.freeSlot(now, f.Node, most) {
			rs.suspect(now, f)
		}
	}
	for _, r := range rs.suspects() {
		f := r.finding
		// A short gap in an intermittent fault is not reported as a recovery.
		if healthy := now.Sub(r.faultAt); healthy >= windowSeconds*time.Second {
			f.Probation = r.probation - healthy
		}
		suspected = append(suspected, f)
	}
	return suspected
}

func (rs records) suspect(now time.Time, f Finding) {
	probation := firstProbation
	if earlier := rs[f.Node]; earlier != nil {
		probation = min(2*earlier.probation, longestProbation)
	}
	rs[f.Node] = &record{finding: f, faultAt: now, probation: probation, suspected: true}
}

func (rs records) suspects() []*record {
	all := slices.SortedFunc(maps.Values(rs), func(a, b *record) int { return cmp.Compare(a.finding.Node, b.finding.Node) })
	return slices.DeleteFunc(all, func(r *record) bool { return !r.suspected })
}

// freeSlot reports whether one more node may be suspected, ending another node's probation early if necessary.
// For a node that was suspected before, it ends no probation before firstProbation has passed. Otherwise
// slowness that is caused by leader load would push the leaderships from node to node.
func (rs records) freeSlot(now time.Time, node int32, most int) bool {
	least := firstProbation
	if rs[node] == nil {
		least = slowSeconds * time.Second
	}
	suspected := rs.suspects()
	if len(suspected) < most {
		return true
	}
	for _, r := range suspected {
		if now.Sub(r.faultAt) >= least {
			r.suspected = false
			return true
		}
	}
	return false
}
