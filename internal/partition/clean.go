package partition

import (
	"time"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
)

// Each replica compacts its log on its own (docs/internals/raft.md, rule 2). Compaction changes
// files only: not the raft log, the applied state, the high watermark or the checksums that
// replicas compare. It is limited to the records below the last stable offset. A replica that
// catches up from here is told which offsets may be missing (catchup.Chunk).

// CleanState describes the pending compaction work in a partition.
type CleanState struct {
	segment.Cleanable
	// Due says that a compaction pass is worth its cost. Urgent says that a pass is due at any ratio of dirty records,
	// because records have waited for max.compaction.lag.ms, or tombstones for delete.retention.ms, or for an erasure.
	Due, Urgent bool
}

// PauseCompaction prevents new compaction passes on this replica until resume is called, which must
// happen once. A running pass continues. One pass never removes both a record and its tombstone or
// marker, and the other replicas do not learn of that pass during the pause. So a reader that
// started during the pause finds the tombstones and markers, even after a repair, however short
// delete.retention.ms is.
func (p *Partition) PauseCompaction() (resume func()) {
	p.upkeep.compactionPauses.Add(1)
	return func() { p.upkeep.compactionPauses.Add(-1) }
}

// CleanState returns the pending compaction work. ok is false if the topic is not compacted, or if
// the partition can't be compacted at the moment: corruption is repaired first, or compaction is
// paused.
func (p *Partition) CleanState(now time.Time) (st CleanState, ok bool) {
	cfg := p.manager.topicConfig(p.topic).Compaction
	if !cfg.Enabled || !p.mayCompact() {
		return st, false
	}
	err := p.store.With(func(l *segment.Log) error {
		st.Cleanable = l.Cleanable(p.offsets.LastStable(), now, cfg.MinLag)
		// After a repair, a copy or a partial pass, compacted files may count as dirty. Their
		// tombstones stay on all replicas until a pass here has covered them.
		unfinished := st.From < l.State().Holes
		st.Due = st.Dirty > 0 && (unfinished || st.Ratio() > cfg.MinDirtyRatio)
		st.Urgent = cfg.MaxLag > 0 && st.Oldest >= 0 && now.UnixMilli()-st.Oldest > cfg.MaxLag.Milliseconds()
		if st.DeleteAt >= 0 && now.UnixMilli() >= st.DeleteAt && p.checker.Cleaned.ByAll() >= p.upkeep.tombstonesWait.Load() {
			st.Urgent = true
		}
		st.Urgent = p.erasure.forces(st.Cleanable) || st.Urgent
		st.Due = st.Due || st.Urgent
		return nil
	})
	return st, err == nil // else the partition is being opened or closed
}

// mayCompact reports whether a pass may begin now.
func (p *Partition) mayCompact() bool {
	if p.role.Closed() || p.health.Ineligible() || p.role.Fault() != nil {
		return false
	}
	if p.tier.List().Serves() || p.tier.Restoring() { // A pass must see the whole log.
		return false
	}
	if hold, _ := p.tier.Cut(); hold != 0 { // A pass would make the backup upload the log again.
		return false
	}
	return p.upkeep.compactionPauses.Load() == 0
}

// Clean is a compaction of a partition under way.
type Clean struct {
	p     *Partition
	gen   *store.Generation
	job   *compact.Pass
	began time.Time
}

// Clean begins a compaction pass over the partition. The pass uses the map keys until it ends. The result is not safe
// for concurrent use.
func (p *Partition) Clean(keys *compact.OffsetMap, now time.Time) (*Clean, error) {
	cfg := p.manager.topicConfig(p.topic)
	c := &Clean{p: p, began: p.manager.cfg.Clock.Now()}
	if c.gen = p.store.Acquire(); c.gen == nil {
		p.store.Release()
		return nil, multiraft.ErrStopped
	}
	c.job = c.gen.Clean(compact.Options{
		Limit: p.tier.Settled(), MinLag: cfg.Compaction.MinLag, Now: now, DeleteRetention: cfg.Compaction.DeleteRetention,
		Uncertainty:    max(p.manager.cfg.Clock.Now().Sub(now.Round(0)), 0), // Round drops the monotonic reading, which both share.
		KeepTombstones: p.checker.Cleaned.ByAll(), Map: keys, MaxInflated: record.MaxInflated,
		KeepBatch: p.upkeep.lastOfProducer,
	})
	p.store.Release()
	p.trimmer.compacting.Store(true)
	return c, nil
}

// lastOfProducer says whether a batch is the last one of a known producer. Compaction keeps such a
// batch, without records if none survives, so that producers' sequences can be restored from the
// log.
func (u *upkeep) lastOfProducer(h record.Header) (last bool) {
	if h.ProducerID < 0 {
		return false
	}

	u.machine.ReadProducers(func(t *producers.Table) {
		q := t.Get(h.ProducerID)
		last = q != nil && q.IsLastBatch(h.BaseOffset)
	})
	return last
}

// Step reads about max bytes and writes at most as many, or swaps one compacted file into the log. It must not be
// called again after an error, or once done. Errors: segment.ErrReplaced (start again), *integrity.DamageError,
// ErrStorage.
func (c *Clean) Step(max int64) (done bool, err error) {
	p := c.p
	g := p.store.Acquire()
	defer p.store.Release()
	switch {
	case g == nil:
		c.Abort()
		return false, multiraft.ErrStopped
	case g != c.gen || p.health.Ineligible() || !p.manager.topicConfig(p.topic).Compaction.Enabled:
		c.Abort()
		return false, segment.ErrReplaced
	}
	swaps := c.job.Progress().Swaps
	done, err = c.job.Step(max)
	if done || c.job.Progress().Swaps > swaps {
		p.manager.enqueue(p, taskFlush) // the old files occupy disk space until the next flush
	}
	if err != nil {
		c.Abort()
		p.upkeep.stopIfFailed(g.Log)
		if lost := p.store.DirLost(g); lost != nil { // each further pass would lose its output too
			return false, p.storageFailed("compacting", lost)
		}
		return false, p.health.Explain(err)
	}
	if done {
		c.ended()
		p.upkeep.tombstonesWait.Store(c.job.Progress().Waits)
	}
	if pass := c.job.Progress(); done && pass.Records > 0 {
		p.shares.compacted(pass.To)
	}
	return done, nil
}

// Abort ends the compaction. Compacted files that are already part of the log stay there.
func (c *Clean) Abort() {
	c.job.Abort()
	c.ended()
}

func (c *Clean) ended() {
	c.p.trimmer.compacting.Store(false)
	c.p.erasure.passEnded(c.began, c.p.manager.cfg.Clock.Now())
}

// Progress returns the work done so far.
func (c *Clean) Progress() compact.Progress { return c.job.Progress() }

// Partition returns the partition that is compacted.
func (c *Clean) Partition() *Partition { return c.p }
