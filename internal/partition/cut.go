package partition

import (
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Cut is a partition's immutable state at the point in time of a backup.
type Cut = state.Cut

// AnyHold lets EndCut end the cut of any hold.
const AnyHold = state.AnyHold

var _ multiraft.Holdable = (*Partition)(nil)

// Held implements multiraft.Holdable. The new cut replaces an earlier one.
func (p *Partition) Held(hold int64, term, index uint64) { p.machine.BeginCut(hold, term, index) }

// Cut returns the hold for which this leader keeps a cut, or 0. The cut is nil until it is made.
func (t *Tier) Cut() (hold int64, cut *Cut) { return t.machine.Cut() }

// KeepCut makes the leader of term adopt the cut of an earlier leader: see state.Machine.KeepCut.
func (t *Tier) KeepCut(term uint64, cut *Cut) { t.machine.KeepCut(term, cut) }

// EndCut discards the cut of a hold, and proposes the log start changes that the cut has postponed.
func (t *Tier) EndCut(hold int64) {
	for _, trim := range t.machine.EndCut(hold) {
		t.submitTrim(trim)
	}
}

// submitTrim proposes a state.CommandLogStart, which waits for the end of a cut unless the disk is getting full.
func (t *Tier) submitTrim(c *state.CommandProposal) {
	c.Urgent = t.needsDiskSpace()
	t.role.Submit(c)
}

// Settled returns the offset below which records may be compacted, and added to the object list.
func (t *Tier) Settled() int64 { return t.machine.Settled() }

// needsDiskSpace reports whether the partition keeps a cut although the disk is getting full. Its
// log start offset then advances anyway, which fails the backup's current round.
func (t *Tier) needsDiskSpace() bool {
	hold, _ := t.Cut()
	return hold != 0 && t.bucket != nil && t.bucket.Tight()
}
