package partition

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// open restores the state and the files that a checkpoint describes. A replica with corrupt files
// starts too, as ineligible to lead. logKnown says that the checkpoint was read from the
// write-ahead log. If not, the replica is new, and open adds its first manifest to the checkpoint.
func (p *Partition) open(cp *wal.Checkpoint, logKnown bool, part *metadata.Partition) error {
	st, err := state.DecodeCheckpoint(*cp)
	if err != nil {
		return p.unusable(st.End, err.Error())
	}
	numbers, err := p.store.Numbers()
	if err != nil {
		return err
	}

	var m *manifest.Manifest
	if logKnown {
		m, err = p.storedManifest(*cp, &st, part, numbers)
	} else {
		m, err = p.store.FirstManifest(cp, numbers)
	}
	if err != nil {
		return err
	}
	if m.End() < st.End {
		return p.unusable(m.End(), fmt.Sprintf("the checkpoint ends at offset %d, behind its files", st.End))
	}

	g, err := p.store.OpenOnly(m, p.manager.topicConfig(p.topic).Segment, numbers, p.manager.makeDir)
	if err != nil {
		return fmt.Errorf("opening %s: %w: %w", p.store.Path(m.Generation), ErrStorage, err)
	}

	if holes := m.Cleaning.Holes; p.manager.cfg.Restored && holes > m.Cleaning.Horizon {
		g.AllowHoles(holes, holes)
		p.upkeep.saveDurably()
	}
	p.upkeep.olderEntries.expected.Store(m.Doubtful)
	raise(&p.upkeep.savedIndex, int64(st.Index))
	p.health.Follow(g.Log)
	p.adopt(g, st)
	p.store.Use(g)
	p.opened.Store(true)
	return nil
}

func (p *Partition) unusable(offset int64, reason string) error {
	return &store.UnusableError{Dir: p.store.Dir(), Offset: offset, Reason: reason}
}

// adopt makes a decoded state, whose records are in g, the applied one.
//
// The files may begin above the state's log start: the log start may advance after a state is encoded and before its
// manifest is built, or while a leader sends a full copy. The command that advanced it is committed, and will be
// applied here too.
func (p *Partition) adopt(g *store.Generation, st state.State) {
	g.SetStart(max(st.Start, p.offsets.LogStart()))
	st.Replica, st.Generation = p.self, g.Number
	if sweep := p.machine.Restore(st, p.tier.hasOrigin); sweep {
		p.manager.enqueue(p, taskSweep)
	}
	p.offsets.SetLogStart(p.tier.logStartOf(&st, g.State().Start))
}

var _ multiraft.LocalKeeper = (*Partition)(nil)

// LocalFor implements multiraft.LocalKeeper.
func (p *Partition) LocalFor(index uint64) []byte { return p.store.ManifestFor(index) }

// Install implements multiraft.StateMachine. An error fences the replica, because the snapshot mark
// is durable already.
func (p *Partition) Install(snap *raftpb.Snapshot) error {
	st, err := state.DecodeSnapshot(snap)
	if err != nil {
		return err
	}
	g := p.store.Install(st.Index, func(g *store.Generation) { p.health.Follow(g.Log) })
	if g == nil {
		return multiraft.ErrStopped
	}
	if end := g.State().End; end < st.End || st.End < p.offsets.HighWatermark() {
		reason := fmt.Sprintf("the installed snapshot ends at %d", st.End)
		err := error(&store.UnusableError{Dir: g.Dir(), Offset: end, Reason: reason})
		p.role.Fail(err)
		p.watchers.Notify(UrgentChange)
		return err
	}
	p.adopt(g, st)
	p.logger.Info("snapshot installed", "index", st.Index, "end", st.End)
	p.manager.markDirty(p)
	p.manager.enqueue(p, taskRetire|taskFlush|taskRepair)
	p.wakeAll()
	return nil
}
