package state

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Cut is a partition's immutable state at the point in time of a backup.
//
// Only the leader keeps a cut, in memory and until its term ends at the latest. While it does, the log start offset
// does not advance, and neither compaction nor the object list passes Stable, so the records stay unchanged. A cut is
// valid only once a quorum has confirmed the leader of Term after the backup's point in time, because the replica may
// have lost the leadership without knowing.
type Cut struct {
	Hold int64  // identifies the write pause (multiraft.Service.Hold) in which it was made
	Term uint64 // of the leader that made it
	// Start, Stable and End are the log start, the last stable offset and the high watermark.
	Start, Stable, End int64

	Open   []producers.Summary `json:",omitempty"` // the open transactions, the oldest first
	Shares []byte              `json:",omitempty"` // the state of share groups (package share)
}

// cutState tracks the cut that a leader keeps or is about to make. It is zero if there is no cut.
type cutState struct {
	hold  int64
	term  uint64
	index uint64 // the raft index after which the cut is made
	made  *Cut   // nil until that entry is applied
	// trims are the proposals to advance the log start offset that are postponed until the cut ends.
	trims []*CommandProposal
}

// maxWaitingTrims bounds cutState.trims.
const maxWaitingTrims = 1000

// BeginCut makes the leader of term make a cut once the entry at index is applied. It replaces an earlier cut.
func (m *Machine) BeginCut(hold int64, term, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.leading.Load() == term {
		m.cut = cutState{hold: hold, term: term, index: index, trims: m.cut.trims}
		m.cutIfDue()
	}
}

// cutIfDue makes the cut once all entries from before the hold are applied. mu is held.
func (m *Machine) cutIfDue() {
	c := &m.cut
	st := &m.applied
	if c.hold == 0 || c.made != nil || st.Index < c.index {
		return
	}

	cut := &Cut{Hold: c.hold, Term: c.term, Start: max(st.Start, m.offsets.LogStart()), Shares: st.encodedShares()}
	cut.Stable = max(m.offsets.LastStable(), cut.Start)
	if st.mirror.Active { // Only a mirror's source cluster knows the outcomes of the open transactions.
		cut.End = cut.Stable
	} else {
		cut.End = st.End
		cut.Open = st.Producers.OpenTransactions()
	}
	c.made = cut
}

// Cut returns the hold for which this leader keeps a cut, or 0. The cut is nil until it is made.
func (m *Machine) Cut() (hold int64, cut *Cut) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cut.hold, m.cut.made
}

// KeepCut makes the leader of term adopt the cut of an earlier leader, unless it already keeps a cut. Afterwards the
// caller must check that the log has not moved past the cut while no leader kept it.
func (m *Machine) KeepCut(term uint64, cut *Cut) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.leading.Load() == term && m.cut.hold == 0 {
		m.cut = cutState{hold: cut.Hold, term: term, made: cut, trims: m.cut.trims}
	}
}

// AnyHold lets EndCut end the cut of any hold.
const AnyHold = 0

// EndCut discards the cut of a hold. It returns the changes of the log start that the cut has postponed, which the
// caller must propose again.
func (m *Machine) EndCut(hold int64) (trims []*CommandProposal) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if hold == AnyHold || hold == m.cut.hold {
		trims = m.cut.trims
		m.cut = cutState{}
	}
	return trims
}

// Settled returns the offset below which records may be compacted, and added to the object list.
// That is the last stable offset, or the cut's if there is a cut.
func (m *Machine) Settled() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.cut.made != nil {
		return m.cut.made.Stable
	}
	return m.offsets.LastStable()
}

// delayTrim postpones a proposal to advance the log start offset until the cut ends.
func (c *cutState) delayTrim(pr *CommandProposal, start int64) error {
	if len(c.trims) >= maxWaitingTrims {
		return fmt.Errorf("%w: deletions of records wait for a backup", multiraft.ErrOverloaded)
	}

	// A proposal of retention has no caller, and is not kept: the next check uses the configs of its time.
	if pr.Respond != nil {
		pr.Arg = start
		c.trims = append(c.trims, pr)
	}
	return nil
}
