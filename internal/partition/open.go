package partition

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// open restores the state and the files that a checkpoint describes. A replica with corrupt files
// starts too, as ineligible to lead. logKnown says that the checkpoint was read from the
// write-ahead log. If not, the replica is new, and open adds its first manifest to the checkpoint.
func (p *Partition) open(cp *wal.Checkpoint, logKnown bool, part *metadata.Partition) error {
	st, err := p.decodeCheckpoint(*cp)
	if err != nil {
		return err
	}
	numbers, err := p.store.Numbers()
	if err != nil {
		return err
	}
	var m *manifest.Manifest
	if logKnown {
		m, err = p.storedManifest(*cp, &st, part, numbers)
	} else {
		m, err = p.firstManifest(cp, numbers)
	}
	if err != nil {
		return err
	}
	if m.End() < st.end {
		return p.unusable(m.End(), fmt.Sprintf("the checkpoint ends at offset %d, behind its files", st.end))
	}
	g, err := p.openGeneration(m, numbers)
	if err != nil {
		return fmt.Errorf("opening %s: %w: %w", p.store.Path(m.Generation), ErrStorage, err)
	}
	if holes := m.Cleaning.Holes; p.manager.cfg.Restored && holes > m.Cleaning.Horizon {
		g.AllowHoles(holes, holes)
		p.upkeep.saveDurably()
	}
	p.upkeep.olderEntries.expected.Store(m.Doubtful)
	raise(&p.upkeep.savedIndex, int64(st.index))
	p.health.Follow(g.Log)
	p.adopt(g, st)
	p.store.Use(g)
	p.opened.Store(true)
	return nil
}

// firstManifest adds the manifest of a new replica to its checkpoint. Opening the log with this empty manifest would
// delete any records in the directory, so there must be none.
func (p *Partition) firstManifest(cp *wal.Checkpoint, numbers []uint64) (*manifest.Manifest, error) {
	if found, err := p.store.HasRecords(numbers); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	} else if found {
		return nil, p.unusable(0, "there are records of a group whose log is gone")
	}
	m := p.store.Empty(0, 0)
	m.Doubtful = true // until the first flush, a restart must assume that an older release may have led
	cp.Local = m.Append(nil)
	m.Doubtful = cp.Index == 0 // at index 0 it joins a Raft group whose earlier leaders are unknown
	return m, nil
}

// decodeCheckpoint returns the state in a checkpoint. An empty one is that of a new partition.
func (p *Partition) decodeCheckpoint(cp wal.Checkpoint) (st state, err error) {
	st, err = decodeState(cp.State)
	if err != nil {
		return st, p.unusable(0, err.Error())
	}
	if len(cp.State) == 0 {
		st.index, st.term = cp.Index, cp.Term
		return st, nil
	}
	if st.index != cp.Index {
		return st, p.unusable(st.end, fmt.Sprintf("the checkpoint at index %d describes index %d", cp.Index, st.index))
	}
	return st, nil
}

func (p *Partition) unusable(offset int64, reason string) error {
	return &store.UnusableError{Dir: p.store.Dir(), Offset: offset, Reason: reason}
}

// openGeneration opens the generation of a manifest. numbers lists the generations on disk. All other generations are
// removed, unless the opened one has corrupt or missing files, which may have been moved into another generation's
// directory.
func (p *Partition) openGeneration(m *manifest.Manifest, numbers []uint64) (*store.Generation, error) {
	if !slices.Contains(numbers, m.Generation) {
		if err := p.manager.makeDir(p.store.Path(m.Generation)); err != nil {
			return nil, err
		}
	}
	g, err := p.store.OpenLog(m, p.manager.topicConfig(p.topic).Segment)
	if err != nil {
		return nil, err
	}
	for _, n := range numbers {
		if n != g.Number && len(g.Damage()) == 0 {
			if err := p.manager.cfg.FS.RemoveAll(p.store.Path(n)); err != nil {
				p.logger.Error("failed to remove a replaced segment directory; retrying at the next start", "error", err)
			}
		}
	}
	return g, nil
}

// adopt makes a decoded state, whose records are in g, the applied one.
//
// The files may begin above the state's log start: the log start may advance after a state is encoded and before its
// manifest is built, or while a leader sends a full copy. The command that advanced it is committed, and will be
// applied here too.
func (p *Partition) adopt(g *store.Generation, st state) {
	g.SetStart(max(st.start, p.logStart.Load()))
	st.replica, st.generation = p.self, g.Number
	p.mu.Lock()
	p.setState(st)
	p.overlay.reset(notLeading, 0)
	p.mu.Unlock()
	p.logStart.Store(p.tier.logStartOf(&st, g.State().Start))
}

// setState replaces the applied state by one that was decoded. mu is held.
func (p *Partition) setState(st state) {
	st.producers.Detach()
	st.producers.MaxActive = p.manager.cfg.Limits.ActiveProducers
	p.applied = st
	p.publish()
	p.tier.publish()
	p.aging.restore(st.ages, p.manager.cfg.Clock.Now())
	p.aging.count()
	if st.producers.ExpiredIndex() > 0 {
		p.manager.enqueue(p, taskSweep) // the state may have been encoded before all expired producers were removed
	}
}

var _ multiraft.LocalKeeper = (*Partition)(nil)

// LocalFor implements multiraft.LocalKeeper.
func (p *Partition) LocalFor(index uint64) []byte { return p.store.ManifestFor(index) }

// Install implements multiraft.StateMachine. An error fences the replica, because the snapshot mark
// is durable already.
func (p *Partition) Install(snap *raftpb.Snapshot) error {
	st, err := decodeSnapshot(snap)
	if err != nil {
		return err
	}
	g := p.store.Install(st.index, func(g *store.Generation) { p.health.Follow(g.Log) })
	if g == nil {
		return multiraft.ErrStopped
	}
	if end := g.State().End; end < st.end || st.end < p.highWatermark.Load() {
		err := error(&store.UnusableError{Dir: g.Dir(), Offset: end, Reason: fmt.Sprintf("the installed snapshot ends at %d", st.end)})
		p.fault.CompareAndSwap(nil, &err)
		p.watchers.Notify(UrgentChange)
		return err
	}
	p.adopt(g, st)
	p.logger.Info("snapshot installed", "index", st.index, "end", st.end)
	p.manager.markDirty(p, 0)
	p.manager.enqueue(p, taskRetire|taskFlush|taskRepair)
	p.wakeAll()
	return nil
}
