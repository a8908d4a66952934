package sim

import (
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// finish heals the cluster, lets the producers finish, and checks everything that must hold in the
// end.
func (w *world) finish() {
	w.Heal()
	w.Run(w.set.calm, nil)
	w.LiftQuotas()
	// The faults may have prevented minAcked batches from being acknowledged so far.
	w.Run(w.Bound(checks.WritableWithin), func() bool { return w.Model.Acked >= minAcked })
	w.Ending = true
	if w.Failed != nil {
		return
	}
	w.FinishWrites()
	w.LastWrites()
	w.FinishGroups()
	w.FinishTransactions()
	if w.jobs != nil {
		w.jobs.Finish()
	}
	if w.shares != nil {
		w.shares.Finish()
	}
	if w.streams != nil {
		w.streams.Finish()
	}
	if w.schemas != nil {
		w.schemas.Finish()
	}
	w.LiftThrottles()
	if w.Failed == nil && w.Change != nil {
		w.FinishChange()
		w.LastWrites() // Write again, now that the membership has changed.
	}
	if w.Failed != nil {
		return
	}
	w.FinishAccess()
	w.FinishQuotas()
	if w.tiers != nil {
		w.tiers.settle()
	}
	if w.BitsFlipped() {
		// Every disk is read completely once more, so that all corruption is found.
		w.Run(2*w.set.scrub+5*time.Second, nil)
	}
	w.untilEqual()
	if w.Failed == nil && w.Change != nil && !w.AnyUnrecoverable() {
		w.CheckQuorums()
		w.untilEqual() // A group member may have committed an offset during CheckQuorums.
	}
	if w.Failed == nil && w.set.balanced && !w.AnyUnrecoverable() {
		if !w.Run(w.Bound(checks.EqualWithin), w.Balanced) && w.Failed == nil {
			w.Fail("partitions still move %v after healing: %s", w.Bound(checks.EqualWithin), w.Describe())
		}
		w.untilEqual()
	}
	if w.Failed == nil && !w.NoStrayReplicas() {
		w.Run(time.Second, w.NoStrayReplicas) // CheckMoves reports any stray replica that remains.
		w.untilEqual()
	}
	if w.Failed == nil {
		w.CheckMetadata()
		w.CheckMoves()
		w.CheckMembers()
		w.Throttles.Check()
		w.CheckGroups()
	}
	for _, p := range w.Model.Partitions {
		w.CheckPartition(p)
	}
	if w.Failed == nil {
		w.CheckBatches()
		w.CheckTransactions()
	}
	if w.Failed == nil && w.shares != nil {
		w.shares.Check()
	}
}

// untilEqual waits until all replicas hold the same data.
func (w *world) untilEqual() {
	if !w.Run(w.Bound(checks.EqualWithin), w.ReplicasEqual) && w.Failed == nil {
		w.Fail("the replicas are not equal %v after healing: %s", w.Bound(checks.EqualWithin), w.Describe())
	}
}
