package faults

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// This file changes the cluster's membership: a disk is emptied and its node replaced, a node joins, a node is drained
// and removed. Such a change takes seconds, and an operator carries it out (operator.go). The changes have a plan of
// their own, since only one of them can be under way.
//
// Disks may be lost one at a time. A group of three replicas survives the loss of one disk. So every Raft group must
// have at least three voters, including the metadata Raft group, and no other disk may be lost or corrupt. A lost disk
// no longer matters when all replicas of its node have been moved away, the node was removed, and another node votes on
// the metadata in its place, as DescribeQuorum reports. Before that, a majority may include a voter that has lost its
// log. A disk on which bits have changed counts as corrupt until it is replaced, and no other node leaves until then.

// changes lists the faults that change the cluster's membership.
var changes = []*fault{
	{name: "disk wiped", strike: wipeDisk},
	{name: "node joins", strike: joinNode},
	{name: "node removed", strike: drainNode},
}

// maxJoining is how many nodes may join in a run.
const maxJoining = 3

// PlanChanges draws which changes a run has, and when each is tried.
func PlanChanges(r *rand.Rand, chaos time.Duration) (plan []Event) {
	var drawn []*fault
	for _, f := range changes {
		if r.IntN(2) == 0 {
			drawn = append(drawn, f)
		}
	}
	interval := engine.Pick[time.Duration](r, 1, 2, 4) * time.Second
	if len(drawn) == 0 {
		return nil
	}
	for at := time.Duration(0); ; {
		at += interval/4 + time.Duration(r.Int64N(int64(interval)*7/4))
		if at > chaos {
			return plan
		}
		plan = append(plan, Event{at, drawn[r.IntN(len(drawn))], r.Uint64()})
	}
}

// change is a change of the cluster's membership.
type change struct {
	kind     string
	old, new *engine.Node // the nodes that leave and join, nil if there is none
	doing    string       // the current step, for the report of a violation
	over     bool
}

func (w *Nemesis) changing() bool { return w.Change != nil && !w.Change.over }

// leaving returns whether a node is about to leave. No other node may lose data until that node has left.
func (w *Nemesis) leaving() bool { return w.changing() && w.Change.old != nil }

// damagedMember returns a node on whose disk bits have changed, or nil. Its next start may find
// that it can't continue.
func (w *Nemesis) damagedMember() *engine.Node {
	if i := slices.IndexFunc(w.Members, func(n *engine.Node) bool { return n.FlippedBits > 0 }); i >= 0 {
		return w.Members[i]
	}
	return nil
}

// mayHoldReplicas returns the nodes that may be given replicas.
func (w *Nemesis) mayHoldReplicas() (out []*engine.Node) {
	for _, n := range w.Members {
		if !n.Leaving && !n.Unrecoverable {
			out = append(out, n)
		}
	}
	return out
}

func (w *Nemesis) mayAdd() bool { return len(w.Nodes) < len(w.Founders)+maxJoining }

// wipeDisk empties the disk of a node, preferably of an unrecoverable one. The node returns under its old
// id, which needs the newest protocol, or is replaced.
func wipeDisk(w *Nemesis, r *rand.Rand) bool {
	img := w.LatestImage()
	if w.changing() || !w.mayAdd() || w.Workload.Replication < 3 || img == nil || checks.CountVoters(img) < 3 {
		return false
	}
	n := w.Members[r.IntN(len(w.Members))]
	if d := w.damagedMember(); d != nil {
		n = d
	}
	if img.Nodes[n.ID] == nil {
		return false // it has not joined yet
	}
	if way := r.IntN(5); way > 0 {
		when := remountNever
		if n.FlippedBits == 0 && n.SyncFault == nil {
			when = [...]remount{1: remountNever, 2: remountSoon, 3: remountLate, 4: remountLate}[way]
		}
		w.refill(n, when)
	} else {
		w.replace(n)
	}
	return true
}

// joinNode adds a node.
func joinNode(w *Nemesis, _ *rand.Rand) bool {
	if w.changing() || len(w.Nodes) > len(w.Founders) || w.LatestImage() == nil {
		return false
	}
	w.operate(&change{kind: "a node joins", new: w.AddNode()}, func(o *operator) { o.join() })
	return true
}

// drainNode removes a node, if the metadata has a majority of voters without it. If the other nodes
// are too few to hold all replicas, another node joins first.
func drainNode(w *Nemesis, r *rand.Rand) bool {
	img := w.LatestImage()
	few := !w.hasSpareNode(len(w.Members))
	canAddSpare := w.mayAdd() && w.hasSpareNode(len(w.Members)+1)
	if w.changing() || w.damagedMember() != nil || img == nil || few && !canAddSpare {
		return false
	}
	n := w.Members[r.IntN(len(w.Members))]
	if m := img.Nodes[n.ID]; m == nil || m.Voter && checks.CountVoters(img) < 3 {
		return false
	}
	n.Leaving = true
	again := r.IntN(2) == 0
	w.operate(&change{kind: "a node is removed", old: n}, func(o *operator) {
		if few {
			o.ch.new = w.AddNode()
			o.startNew(o.ch.new)
		}
		o.drain(again)
	})
	return true
}

// hasSpareNode reports whether a cluster of so many nodes can hold all replicas without one of them. The internal topics
// may have more replicas than the others.
func (w *Nemesis) hasSpareNode(nodes int) bool {
	return nodes > config.InternalReplication(int(w.Workload.Replication), nodes)
}

// FinishChange waits until the present change is over, for a limited time.
func (w *Nemesis) FinishChange() {
	if w.changing() && !w.Run(w.Bound(checks.EqualWithin), func() bool { return w.Change.over }) && w.Failed == nil {
		w.Fail("%s: %s, still %v after healing, without any throttle: %s", w.Change.kind, w.Change.doing, w.Bound(checks.EqualWithin), w.Describe())
	}
}
