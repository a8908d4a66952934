package state

import (
	"encoding/json"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// MirrorState is the part of the applied state that a cluster link (package link) maintains. Times
// are ms since 1970.
type MirrorState struct {
	// Serial counts the changes of this state. Round is metadata.Mirror.Round, which grows each time that the topic
	// becomes a mirror.
	Serial int64
	Round  int32
	// Active says that only the link writes.
	Active bool
	// Failure says why nothing more is copied.
	Failure string

	// Epoch is the source's leader epoch of the batches from EpochStart on, and EpochBefore that of
	// the batch before them. -1 is unknown.
	Epoch, EpochBefore int32
	EpochStart         int64
	// Synced is a time at which the source had no records that this mirror lacks now. Began is a time before which no
	// record was fetched.
	Synced, Began int64
	// SourceEnd is an end offset that was observed on the source, or -1.
	SourceEnd int64
	// Missed counts the offsets below MissedTo that the source deleted before they were copied.
	Missed, MissedTo int64

	// Closed is when copying ended for a promotion, or 0. Copied is the log end offset at that
	// time, and Aborted the number of transactions that were open.
	Closed, Copied int64
	Aborted        int
}

// mirrorState is a part of a State.
type mirrorState struct {
	MirrorState
	Filled int64 // the offset after the last filler, an empty batch that covers a gap
}

// mirrorChange is the body of a CommandMirror.
type mirrorChange struct {
	State  MirrorState
	Forget bool
}

// observe updates the mirror state for an applied batch, after the producer table has observed it.
func (s *mirrorState) observe(h *record.Header, table *producers.Table) {
	if h.IsFiller() {
		s.Filled = h.LastOffset() + 1
	}
	if !s.Active {
		return
	}
	// A mirror checks no sequences, and can't refuse producers for lack of memory.
	table.DropUnlessInTransaction(h.ProducerID)
}

// Position is the applied state of a mirror. Each write names the position from which it was made,
// and fails with ErrOvertaken at any other. So a write that is late or repeated has no effect.
type Position struct {
	MirrorState
	Term       uint64 // in which this replica leads, or 0
	Start, End int64
	Open       []producers.Summary // transactions, the oldest first
}

// Position returns the present position.
func (m *Machine) Position() Position {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := &m.applied
	return Position{
		MirrorState: s.mirror.MirrorState, Term: m.Leading(), Start: s.Start, End: s.End,
		Open: s.Producers.OpenTransactions(),
	}
}

// MirrorCommand returns the entry with which the leader of term replaces the MirrorState. If forget is set, the
// partition also drops all producers and open transactions.
func MirrorCommand(term uint64, next MirrorState, forget bool) []byte {
	body, _ := json.Marshal(mirrorChange{next, forget}) // texts and numbers can't fail
	return Command{Kind: CommandMirror}.Encode(int32(term), body...)
}

// ApplyMirror applies a CommandMirror.
func (m *Machine) ApplyMirror(e *raftpb.Entry) error {
	var change mirrorChange
	if err := json.Unmarshal(CommandBody(e.Data), &change); err != nil {
		return fmt.Errorf("%w: %w", ErrCommand, err)
	}

	m.commit(e, Batches{}, func(s *State) {
		s.mirror.MirrorState = change.State
		m.overlay.mirrorChanges = false
		if change.Forget {
			s.Producers = s.Producers.Cleared()
		}
	})
	return nil
}

// MirrorWrite is a series of entries that continue a mirror from one position. Once one of them is refused, all later
// ones are. The machine's lock guards it.
type MirrorWrite struct {
	term   uint64
	serial int64
	end    int64 // the offset at which the next entry must begin
	next   int   // the number of the next entry within the write
}

// NewMirrorWrite begins a write at a position.
func NewMirrorWrite(at *Position) *MirrorWrite {
	return &MirrorWrite{term: at.Term, serial: at.Serial, end: at.End}
}

// Proposal returns the proposal for the write's entry with a number, from 0. done must have room for its outcome.
func (w *MirrorWrite) Proposal(number int, data []byte, done chan<- error) backlog.Proposal {
	return &mirrorProposal{MirrorWrite: w, number: number, data: data, done: done}
}

// mirrorProposal is an entry of a MirrorWrite.
type mirrorProposal struct {
	backlog.Ticket
	*MirrorWrite
	number int
	data   []byte
	done   chan<- error
}

// Size implements multiraft.Proposal.
func (pr *mirrorProposal) Size() int { return len(pr.data) }

// Done implements multiraft.Proposal.
func (pr *mirrorProposal) Done(err error) {
	pr.Release(err == nil)
	pr.done <- err
}

// takeMirror is take for an entry of a MirrorWrite.
func (m *Machine) takeMirror(pr *mirrorProposal, d *draft) {
	o := &m.overlay
	sameState := pr.term == o.term && pr.serial == m.applied.mirror.Serial && !o.mirrorChanges
	continuesLog := pr.end == o.end && pr.number == pr.next
	if !sameState || !continuesLog {
		d.settle(pr, ErrOvertaken, false)
		return
	}

	d.Data = pr.data
	d.bind(pr, len(pr.data))
	if IsCommand(pr.data) {
		o.mirrorChanges = true
		o.last.mirror = true
		return
	}

	_ = record.Each(pr.data, func(h record.Header, _ []byte) error {
		o.end = h.LastOffset() + 1
		return nil
	})
	pr.end = o.end
	pr.next++
	m.finishEntry(&preparedEntry{}, [][]byte{pr.data})
}

// excludesClients reports whether clients' writes must be rejected, because the partition is a mirror or may be one by
// the next entry. mu is held.
func (m *Machine) excludesClients() bool { return m.applied.mirror.Active || m.overlay.mirrorChanges }
