package state

import (
	"bytes"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Prepared is the leader's decision about the first proposals in its queue.
type Prepared struct {
	Data  []byte               // of the entry to propose, or nil
	Bound []multiraft.Proposal // wait for the entry
	Taken int                  // how many of the proposals were dealt with
	// Settled has those that need no entry. The caller must answer them.
	Settled []Settled
	// RefusedProducers counts the batches of new producers for which there was no memory.
	RefusedProducers int
}

// Settled is a proposal that needs no entry, with its outcome.
type Settled struct {
	Proposal multiraft.Proposal
	Err      error
	// NeedsQuorum says that the outcome would be wrong if a later leader has written more.
	NeedsQuorum bool
}

// draft is an entry that Prepare is building.
type draft struct {
	Prepared
	epoch int32
	now   int64 // in ms, or noTimestamp; the batches of an entry share one reading of the clock
	entry preparedEntry
	size  int // of its batches, in bytes
}

// bind makes a proposal with size bytes wait for the entry.
func (d *draft) bind(pr multiraft.Proposal, size int) {
	d.Bound = append(d.Bound, pr)
	d.size += size
}

func (d *draft) settle(pr multiraft.Proposal, err error, needsQuorum bool) {
	d.Settled = append(d.Settled, Settled{pr, err, needsQuorum})
}

// Prepare builds one Raft entry of up to maxBytes from the first proposals. Batches share an entry, whereas a command
// has its own. Everything of earlier terms must be applied.
func (m *Machine) Prepare(term uint64, props []multiraft.Proposal, maxBytes int) Prepared {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.overlay.term != term {
		m.overlay.reset(term, m.applied.End)
	}
	m.overlay.last = undo{end: m.overlay.end, saved: m.overlay.last.saved[:0]}

	d := draft{epoch: int32(term), now: noTimestamp}
	var batches [][]byte
	for _, prop := range props {
		if d.Data != nil || len(batches) > 0 && needsNextEntry(prop, d.size, maxBytes) {
			break
		}
		d.Taken++
		if batch := m.take(prop, &d); batch != nil {
			batches = append(batches, batch)
		}
	}

	if len(batches) > 0 {
		d.Data = m.finishEntry(&d.entry, batches)
	}
	m.overlay.last.valid = d.Data != nil
	return d.Prepared
}

// take decides about one proposal. It returns the record batch that the entry gains, if any. A proposal that needs an
// entry of its own sets d.Data instead. mu is held.
func (m *Machine) take(prop multiraft.Proposal, d *draft) (batch []byte) {
	switch pr := prop.(type) {
	case *MarkerProposal:
		return m.takeMarker(pr, d)
	case *mirrorProposal:
		m.takeMirror(pr, d)
	case *CommandProposal:
		m.takeCommand(pr, d)
	case BatchProposal:
		return m.takeBatch(pr, d)
	default:
		d.settle(prop, ErrProposal, false)
	}
	return nil
}

// takeCommand is take for a command.
func (m *Machine) takeCommand(pr *CommandProposal, d *draft) {
	c, err := m.decide(pr)
	waitsForBackup := c.Kind == CommandLogStart && m.cut.hold != 0 && !pr.Urgent
	if waitsForBackup {
		err = m.cut.delayTrim(pr, c.Arg)
		if postponed := err == nil && pr.Respond != nil; postponed {
			return
		}
		c = Command{}
	}

	if err != nil || c.Kind == CommandNone {
		d.settle(pr, err, pr.Kind == CommandLogStart && pr.Respond != nil)
		return
	}
	d.Data = c.Encode(d.epoch, pr.Body...)
	d.bind(pr, len(d.Data))
}

// needsNextEntry reports whether a proposal can't be added to an entry that already has size bytes of batches.
func needsNextEntry(prop multiraft.Proposal, size, maxBytes int) bool {
	switch prop.(type) {
	case *mirrorProposal, *CommandProposal:
		return true
	case *MarkerProposal, BatchProposal:
		return size+prop.Size() > maxBytes
	}
	return false
}

// finishEntry completes an entry, whose bytes are those of its batches, and adds it to those in flight.
func (m *Machine) finishEntry(e *preparedEntry, batches [][]byte) []byte {
	data := batches[0]
	if len(batches) > 1 {
		// Large batches are copied as well. Entries of 64 KB instead of 1 MiB would halve the
		// garbage, but the many more writes to the segments cost as much as the copy (measured:
		// equal throughput, 7 % more CPU). Join does not clear the memory first.
		data = bytes.Join(batches, nil)
	}

	e.end = m.overlay.end
	e.data = &data[0]
	e.size = len(data)
	m.overlay.inFlight = append(m.overlay.inFlight, *e)
	return data
}
