package state

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/producers"
)

// NotLeading takes the place of a term while a replica does not serve as the leader. Raft's terms begin at 1.
const NotLeading uint64 = 0

// Config is the environment of a Machine.
type Config struct {
	Group  uint64 // the Raft group's id, for errors
	Clock  clock.Clock
	Logger *slog.Logger
	// Totals counts the producers of all partitions of the node. This one's memory goes to Account.
	Totals  *Totals
	Account budget.Account
	// ActiveProducers is producers.Table.MaxActive.
	ActiveProducers int
	// Applied is called after each entry, with the lock held. It must not call the Machine.
	Applied func(integrity.Point)
}

// Machine is the state machine of one replica. It is safe for concurrent use, but only one goroutine at a time, the
// applier, may apply entries or restore a state.
//
// Invariant: the batches that were prepared and not applied have the offsets [applied.End, overlay.end).
// Invariant: lostTerm never decreases, and no term at or below it begins.
type Machine struct {
	cfg Config

	// These are read without the lock.
	offsets Offsets
	tier    publishedTier
	// leading is the term in which this replica leads and serves clients, or NotLeading. Only BeginTerm stores a term.
	leading atomic.Uint64
	// importing is the term in which this replica leads a restore without serving clients, or NotLeading.
	importing atomic.Uint64

	// mu guards the rest. It is never held over I/O, so that the Raft shard never waits for a disk.
	mu        sync.Mutex
	applied   State
	priorTerm uint64 // the term of the applied entries before those of applied.Term
	overlay   overlay
	early     earlyBatches // rejected first batches of unknown producers, from this replica's last term as leader
	lostTerm  uint64       // the last term in which this replica lost the leadership
	aging     aging
	counted   producerCount // this partition's present contribution to cfg.Totals
	cut       cutState
	hasOrigin bool // see Restore
	closed    bool
}

// New returns a machine with an empty state, which does not lead.
func New(cfg Config) *Machine { return &Machine{cfg: cfg, applied: Empty()} }

// Offsets returns the offsets that the machine publishes.
func (m *Machine) Offsets() *Offsets { return &m.offsets }

// Close ends the leadership permanently, and takes the producers out of the node's totals.
func (m *Machine) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.closed = true
	m.StopServing()
	m.count()
}

// Restore replaces the applied state by one that was decoded, and forgets the entries in flight. hasOrigin says that
// the partition must import records from object storage before it serves. The result says that Sweep has work to do,
// because the state may have been encoded before all expired producers were removed.
func (m *Machine) Restore(s State, hasOrigin bool) (sweep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	s.Producers.Detach()
	s.Producers.MaxActive = m.cfg.ActiveProducers
	m.applied = s
	m.hasOrigin = hasOrigin
	m.overlay.reset(NotLeading, 0)

	m.offsets.publish(&m.applied)
	m.publishTier()
	m.aging.restore(s.ages, m.cfg.Clock.Now())
	m.count()
	return s.Producers.ExpiredIndex() > 0
}

// Frozen is the applied state as of an entry.
type Frozen struct {
	Index, Term uint64
	// Encode is nil if the state was not wanted. It takes no lock; how long it takes grows with the archive.
	Encode func() []byte
}

// Size has the sizes of the parts of a state that can be large, in bytes.
type Size struct{ Archive, Shares int }

// Checkpoint freezes the applied state if wanted says so, which is called with the lock held.
func (m *Machine) Checkpoint(now time.Time, wanted func(Size) bool) Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()

	size := Size{Archive: m.applied.Producers.ArchiveBytes(), Shares: m.applied.shares.Bytes()}
	return m.freeze(now, wanted(size))
}

// Snapshot freezes the applied state if its encoding is certain to fit into maxBytes.
func (m *Machine) Snapshot(now time.Time, maxBytes int) Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.freeze(now, m.applied.maxEncodedSize() <= maxBytes)
}

func (m *Machine) freeze(now time.Time, wanted bool) Frozen {
	frozen := Frozen{Index: m.applied.Index, Term: m.applied.Term}
	if wanted {
		m.applied.ages = m.aging.ages(now)
		frozen.Encode = m.applied.encoder()
	}
	return frozen
}

// AppliedIndex returns the Raft index of the last applied entry.
func (m *Machine) AppliedIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied.Index
}

// ReadProducers calls f with the applied producers and the lock held. f must change and keep nothing.
func (m *Machine) ReadProducers(f func(*producers.Table)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.applied.Producers)
}

// UpdateChecksum calls f with the lock held. f may change the point's Sum and Origin.
func (m *Machine) UpdateChecksum(f func(at *integrity.Point)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	at := m.applied.point()
	f(&at)
	m.applied.Checksum = at.Sum
	m.applied.Origin = at.Origin
}

// EndOffset returns the offset that the next record would get if this replica leads, else the high watermark.
func (m *Machine) EndOffset() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proposedEnd()
}

// proposedEnd is the end offset including the prepared batches. mu is held.
func (m *Machine) proposedEnd() int64 {
	if m.overlay.term != NotLeading && m.overlay.end > m.applied.End {
		return m.overlay.end
	}
	return m.applied.End
}
