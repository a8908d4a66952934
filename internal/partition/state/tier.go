package state

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// tierState is the part of a State that describes object storage.
type tierState struct {
	list     objformat.List
	imported bool // all records of the origin are here
}

// publishedTier is the applied tierState for readers that take no lock.
type publishedTier struct {
	list      atomic.Pointer[objformat.List] // nil while there is none
	imported  atomic.Bool
	restoring atomic.Bool
}

var noList objformat.List

// List returns the applied object list, which the caller must not change. It takes no lock.
func (m *Machine) List() *objformat.List { return cmp.Or(m.tier.list.Load(), &noList) }

// Imported reports whether a restore has ended here. It takes no lock.
func (m *Machine) Imported() bool { return m.tier.imported.Load() }

// Restoring reports whether the partition still lacks records of its origin. It takes no lock.
func (m *Machine) Restoring() bool { return m.tier.restoring.Load() }

// Importing returns the term in which this replica leads a restore, or NotLeading. It takes no lock.
func (m *Machine) Importing() uint64 { return m.importing.Load() }

// publishTier brings m.tier up to date. mu is held.
func (m *Machine) publishTier() {
	applied := &m.applied.tier
	if applied.list.Version != m.List().Version {
		m.tier.list.Store(new(applied.list))
	}
	m.tier.imported.Store(applied.imported)
	m.tier.restoring.Store(m.hasOrigin && !applied.imported)
}

// Saved returns the object list, term and share groups from which the partition can be restored.
func (m *Machine) Saved() objformat.Saved {
	m.mu.Lock()
	defer m.mu.Unlock()
	return objformat.Saved{List: m.applied.tier.list, Term: m.applied.Term, Shares: m.applied.encodedShares()}
}

// ListBody returns the body of a CommandList that replaces the list with the version base by an encoded one.
func ListBody(base int64, list []byte) []byte { return append(binary.AppendVarint(nil, base), list...) }

// ApplyList applies a CommandList. It has no effect on a list with another version than the command expects.
func (m *Machine) ApplyList(e *raftpb.Entry) error {
	body := CommandBody(e.Data)
	base, n := binary.Varint(body)
	next, _, err := objformat.DecodeList(body[max(n, 0):])
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCommand, err)
	}

	m.commit(e, Batches{}, func(s *State) {
		if s.tier.list.Version == base {
			s.tier.list = next
		}
		m.publishTier()
	})

	if m.List().Serves() {
		m.offsets.SetLogStart(m.applied.Start) // Until now, it may have been derived from the local files.
	}
	return nil
}

// ImportStep is the effect of a CommandImport apart from its batches.
type ImportStep struct {
	SkipTo int64 // the least end offset afterwards
	// Last ends the restore. The log then begins at Start, and has these share groups.
	Last   bool
	Start  int64
	Shares share.State
}

// AwaitsImport reports whether a step that begins at an offset continues the restore. Only the applier may call it.
func (m *Machine) AwaitsImport(from int64) bool {
	return !m.applied.tier.imported && m.applied.End == from
}

// ApplyImport applies a CommandImport for which AwaitsImport is true, and returns the resulting State.Start. After the
// last step the caller moves the start of the segments, and then calls EndImport.
func (m *Machine) ApplyImport(e *raftpb.Entry, batches Batches, step ImportStep) (start int64) {
	m.commit(e, batches, func(s *State) {
		s.End = max(s.End, step.SkipTo)
		if !step.Last {
			return
		}

		// A producer that still runs has sent more batches since these records were written, so the imported sequence
		// numbers are outdated.
		s.Producers = s.Producers.Cleared()
		s.Start = min(step.Start, s.End)
		s.tier.imported = true
		s.shares = step.Shares
		s.shares.Cut(s.End)
	})
	return m.applied.Start
}

// EndImport makes the end of a restore visible. If this replica has led the restore, it calls lead with that term and
// without the lock, so that the caller can begin the term again.
func (m *Machine) EndImport(lead func(term uint64)) {
	m.mu.Lock()
	m.publishTier()
	m.mu.Unlock()

	if term := m.importing.Load(); term != NotLeading {
		lead(term)
		m.importing.CompareAndSwap(term, NotLeading)
	}
}
