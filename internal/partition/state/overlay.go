package state

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/producers"
)

// overlay holds the effects of the batches that this leader has prepared in its term and not seen
// applied: the end offset to continue from, and the producers as they will be once all these
// batches are applied. Machine.mu guards it.
type overlay struct {
	// term is the term in which the batches were prepared. If it is NotLeading, the overlay is empty.
	term uint64
	// end is the base offset of the next batch. Within a term only Abort lowers it.
	end int64
	// inFlight has the entries with batches, oldest first.
	//
	// Invariant: their end offsets ascend, and the last one equals end, except during Prepare.
	inFlight []preparedEntry
	// producers takes precedence over the applied state's table.
	//
	// Invariant: it has exactly the producers that inFlight lists, except during Prepare.
	producers map[int64]*pendingProducer
	// owners has the proposals of the idempotent batches in flight, by base offset, so that retries can join them.
	owners map[int64]*Batch
	// last lets Abort take the last Prepare back.
	last undo

	// begun has the numbers of the open transactions that began in this term, by producer. The log
	// does not hold them.
	begun map[int64]int64
	// mirrorChanges says that a CommandMirror is in flight.
	mirrorChanges bool
}

// pendingProducer is a producer's state after all of its batches in flight.
type pendingProducer struct {
	producers.Producer
	refs int // batches in flight
}

// preparedEntry is an entry of batches that was prepared and has yet to be applied.
type preparedEntry struct {
	data      *byte   // the address of the entry's data, by which Machine.PreparedHere recognizes the entry
	size      int     // in bytes
	end       int64   // offset after its last record
	producers []int64 // the producer id of each idempotent batch
	bases     []int64 // base offsets of the same batches
}

// undo is the state that Abort needs to take the last Prepare back.
type undo struct {
	valid  bool            // Prepare has returned an entry, which was not aborted yet
	mirror bool            // the entry is a CommandMirror
	end    int64           // overlay.end before the entry
	saved  []savedProducer // in the order changed
}

type savedProducer struct {
	id   int64
	prev producers.Producer
}

func (o *overlay) reset(term uint64, end int64) {
	*o = overlay{term: term, end: end}
	if term != NotLeading {
		o.producers = make(map[int64]*pendingProducer)
		o.owners = make(map[int64]*Batch)
		o.begun = make(map[int64]int64)
	}
}

// release forgets the entries that are applied up to end: the applied state includes them.
func (o *overlay) release(end int64) {
	n := 0
	for n < len(o.inFlight) && o.inFlight[n].end <= end {
		o.forget(&o.inFlight[n])
		n++
	}
	if n > 0 {
		rest := copy(o.inFlight, o.inFlight[n:])
		clear(o.inFlight[rest:])
		o.inFlight = o.inFlight[:rest]
	}
	o.end = max(o.end, end)
}

// forget drops an entry's references to producers and proposals.
func (o *overlay) forget(e *preparedEntry) {
	for i, id := range e.producers {
		if producer := o.producers[id]; producer != nil {
			producer.refs--
			if producer.refs <= 0 {
				delete(o.producers, id)
			}
		}
		delete(o.owners, e.bases[i])
	}
}

// producer returns the state of a producer, batches in flight included, or nil.
func (m *Machine) producer(id int64) *producers.Producer {
	if q := m.overlay.producers[id]; q != nil {
		return &q.Producer
	}
	return m.applied.Producers.Get(id)
}

// remember adds an accepted batch to the overlay and to its entry.
func (m *Machine) remember(b *Batch, e *preparedEntry) {
	h := &b.Header
	producer := m.pending(h.ProducerID, h.ProducerEpoch, b.Base, e)
	beginsTransaction := producer.Write(h)
	if beginsTransaction {
		m.overlay.begun[h.ProducerID] = b.Transaction.Number
	}
	m.overlay.owners[b.Base] = b
}

// pending returns a producer in the overlay, to be changed by the batch at base, which is added to
// the entry.
func (m *Machine) pending(id int64, epoch int16, base int64, e *preparedEntry) *producers.Producer {
	o := &m.overlay
	pending := o.producers[id]
	if pending == nil {
		pending = &pendingProducer{Producer: producers.New(id, epoch)}
		if applied := m.applied.Producers.Get(id); applied != nil {
			pending.Producer = *applied
		}
		o.producers[id] = pending
	}

	o.last.saved = append(o.last.saved, savedProducer{id: id, prev: pending.Producer})
	pending.refs++
	e.producers = append(e.producers, id)
	e.bases = append(e.bases, base)
	return &pending.Producer
}

// PreparedHere says whether an entry's bytes are the very ones that this replica has checked and
// prepared in the entry's term, and that have been in memory since. Their CRC need not be checked
// again. Nothing else can be at that address while the overlay refers to it.
func (m *Machine) PreparedHere(e *raftpb.Entry) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.overlay.term != e.GetTerm() || len(m.overlay.inFlight) == 0 {
		return false
	}
	oldest := &m.overlay.inFlight[0]
	return oldest.data == &e.Data[0] && oldest.size == len(e.Data)
}

// Abort takes the last Prepare back, because Raft has refused its entry. Offsets
// and sequences return to their previous values.
func (m *Machine) Abort() {
	m.mu.Lock()
	defer m.mu.Unlock()

	o := &m.overlay
	if !o.last.valid {
		return
	}
	o.last.valid = false
	if o.last.mirror {
		o.mirrorChanges = false
	}
	if o.end == o.last.end {
		return // The entry was a command, which takes no offset.
	}

	newest := len(o.inFlight) - 1
	for _, base := range o.inFlight[newest].bases {
		delete(o.owners, base)
	}
	o.inFlight = slices.Delete(o.inFlight, newest, newest+1)

	// A producer may have several batches in the entry, so the oldest saved state is restored last. Its batches in
	// other entries may have been applied since, so refs is counted down, and not restored.
	for _, saved := range slices.Backward(o.last.saved) {
		pending := o.producers[saved.id]
		pending.Producer = saved.prev
		pending.refs--
		if pending.refs == 0 {
			delete(o.producers, saved.id)
		}
	}
	o.end = o.last.end
}
