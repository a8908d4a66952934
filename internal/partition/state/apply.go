package state

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Batches describes consecutive record batches that are in the segments.
type Batches struct {
	Headers []record.Header
	Markers []record.Marker // one for each control batch, in the same order
}

// Reset empties b, and keeps its memory.
func (b *Batches) Reset() {
	b.Headers = b.Headers[:0]
	b.Markers = b.Markers[:0]
}

// Records counts the records of clients, which do not include the markers of transactions.
func (b Batches) Records() (n int) {
	for i := range b.Headers {
		if h := &b.Headers[i]; !h.IsControl() {
			n += int(h.Count)
		}
	}
	return n
}

// Apply applies an entry with batches. Without any, it only advances the applied index.
func (m *Machine) Apply(e *raftpb.Entry, batches Batches) { m.commit(e, batches, nil) }

// ApplyLogStart applies a CommandLogStart, and returns the resulting State.Start. The caller moves the start of the
// segments, and then Offsets.LogStart.
func (m *Machine) ApplyLogStart(e *raftpb.Entry, offset int64) (start int64) {
	m.commit(e, Batches{}, func(s *State) {
		s.Start = max(s.Start, min(offset, s.End))
		s.shares.Trim(min(offset, s.End))
		start = s.Start
	})
	return start
}

// ApplyAdopt applies a CommandAdopt, with the batches that the segments hold from the high watermark up to end.
func (m *Machine) ApplyAdopt(e *raftpb.Entry, batches Batches, end int64) {
	m.commit(e, batches, func(s *State) {
		s.End = max(s.End, end) // Compaction may have left a gap.
	})
}

// commit is the only way in which an entry changes the applied state. It applies the entry's batches and then its
// command, which may be nil, in one step.
func (m *Machine) commit(e *raftpb.Entry, batches Batches, command func(*State)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := &m.applied
	if e.GetTerm() != s.Term {
		m.priorTerm = s.Term
	}
	s.Index = e.GetIndex()
	s.Term = e.GetTerm()

	s.observe(batches)
	if command != nil {
		command(s)
	}

	m.count()
	if m.overlay.term == s.Term {
		m.overlay.release(s.End)
	}
	m.offsets.publish(s)
	m.cutIfDue()
	m.cfg.Applied(s.point())
}

// observe updates the state with the batches of the entry at s.Index.
func (s *State) observe(batches Batches) {
	markers := batches.Markers
	for i := range batches.Headers {
		h := &batches.Headers[i]
		switch {
		case h.IsControl():
			s.Producers.ObserveMarker(&markers[0], h, s.Index)
			markers = markers[1:]
		case h.ProducerID >= 0:
			s.Producers.Observe(h, s.Index)
		}

		s.mirror.observe(h, s.Producers)
		s.End = h.LastOffset() + 1
		s.Checksum += record.Sum(*h)
	}
}
