package state

import "github.com/chronik-go/chronik/internal/raft/multiraft"

// Leading returns the term in which this replica leads and serves clients, or NotLeading. A network-partitioned replica
// keeps its term for a while after another has been elected.
func (m *Machine) Leading() uint64 { return m.leading.Load() }

// BeginTerm takes up the leadership of a term, once all entries of earlier terms are applied. It reports whether the
// replica now serves clients. It does not if mayServe is false, or while it is Restoring.
func (m *Machine) BeginTerm(term uint64, mayServe bool) (serving bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if term <= m.lostTerm || m.closed {
		return false
	}
	if m.Restoring() {
		m.importing.Store(term) // The term begins again after the restore.
		return false
	}
	if !mayServe {
		return false
	}

	m.overlay.reset(term, m.applied.End)
	m.early = nil // Batches with lower sequences may have gone to other leaders.
	m.leading.Store(term)
	return true
}

// EndTerm gives up the leadership of all terms up to term, and forgets the batches that were prepared in them.
func (m *Machine) EndTerm(term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.lostTerm = max(m.lostTerm, term)
	if m.leading.Load() <= term {
		m.leading.Store(NotLeading)
	}
	if m.importing.Load() <= term {
		m.importing.Store(NotLeading)
	}
	if m.overlay.term <= term {
		m.overlay.reset(NotLeading, 0)
	}
}

// StopServing makes Leading return NotLeading at once, before Raft has ended the term. It takes no lock.
func (m *Machine) StopServing() { m.leading.Store(NotLeading) }

// HasLed reports whether the replica has lost a leadership since it was opened.
func (m *Machine) HasLed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lostTerm > 0
}

// AnyTerm is the term of a proposal that may be written in any term.
const AnyTerm uint64 = 0

// inTerm returns an error if a proposal is for another term than that of the leader epoch.
func (m *Machine) inTerm(term uint64, epoch int32) error {
	if now := uint64(uint32(epoch)); term != AnyTerm && term != now {
		return &multiraft.NotLeaderError{Group: m.cfg.Group, Term: now, LeaderNode: noNode}
	}
	return nil
}
