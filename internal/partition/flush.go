package partition

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// upkeep flushes a partition, gives its checkpoints to the write-ahead log, and removes files that
// are not needed any more. It also keeps the statistics that compaction needs about this work.
type upkeep struct {
	p         *Partition
	dirty     atomic.Bool  // something was applied since the last checkpoint
	unflushed atomic.Int64 // bytes appended since the last flush
	// readAt is Partition.Written at the last fetch of records, 0 if there was none.
	readAt atomic.Int64
	polls  followerPolls
	// durable is a flush whose checkpoint is durable, and whose old files have yet to be removed.
	durable          atomic.Pointer[store.Flushed]
	savedIndex       atomic.Int64 // raft index of a durable checkpoint
	saveWanted       atomic.Bool  // the write-ahead log waits for a checkpoint
	syncWanted       atomic.Bool  // files or tombstones wait for a durable checkpoint
	flushScheduled   atomic.Bool  // the timer of flushSoon is running
	olderEntries     olderEntries
	tombstonesWait   atomic.Int64 // compact.Progress.Waits of the last compaction
	compactionPauses atomic.Int32 // calls of PauseCompaction that are in force

	// The manager's step alone uses these.
	savedAt       time.Time // of the last checkpoint given to the write-ahead log
	manifestBytes int       // of the last flush
	retentionAt   time.Time // when retention was last looked at
	askedClean    int64     // segment.State.DurableClean at the last call of askCleaned
}

// changed is the callback segment.Env.Changed. It requests a durable checkpoint and schedules a repair step.
func (u *upkeep) changed() {
	u.saveDurably()
	u.p.manager.enqueue(u.p, taskRepair)
}

// saveDurably requests a checkpoint with an fsync.
func (u *upkeep) saveDurably() {
	u.syncWanted.Store(true)
	u.p.manager.markDirty(u.p, 0)
	u.flushSoon()
}

// flushSoon schedules a flush that is not deferred, because something waits for it.
func (u *upkeep) flushSoon() {
	if u.flushScheduled.Swap(true) {
		return
	}

	m := u.p.manager
	m.later(m.cfg.Limits.FlushInterval, func() {
		u.flushScheduled.Store(false)
		if u.syncWanted.Load() {
			m.enqueue(u.p, taskFlush)
		}
	})
}

// forgetUnflushed takes the partition's unflushed bytes out of the counts.
func (u *upkeep) forgetUnflushed() { u.p.manager.unflushed.Add(-u.unflushed.Swap(0)) }

// flush makes the segments durable up to the last applied entry. Only then does it give the
// write-ahead log the checkpoint that says so (docs/internals/raft.md, rule 7).
func (u *upkeep) flush() {
	p := u.p
	r := p.role.Raft()
	if r == nil {
		return
	}
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil || p.role.Fault() != nil {
		return
	}
	// Cleared before the state is taken: an entry applied from here on makes the partition dirty
	// again.
	u.dirty.Store(false)
	u.forgetUnflushed()
	now := p.manager.cfg.Clock.Now()
	applied := p.machine.Checkpoint(now, func(size state.Size) bool { return u.saveDue(now, size) })
	due := applied.Encode != nil
	u.olderEntries.settle(r.Status(), applied.Term, now)
	synced := due && u.syncWanted.Swap(false) // like dirty, it is cleared before the manifest is built
	flushed, err := p.store.Flush(g)
	if err != nil {
		p.storageFailed("flushing", err)
		return
	}
	u.manifestBytes = len(flushed.Manifest)
	if !due {
		p.manager.markDirty(p, 0)
		if u.syncWanted.Load() {
			u.flushSoon()
		}
		return
	}
	u.savedAt = now
	u.saveWanted.Store(false)
	// A checkpoint costs an fsync of its own only if something waits for it to be durable.
	var durable func(error)
	if synced {
		durable = func(err error) {
			if err != nil { // a snapshot has superseded the checkpoint
				u.saveDurably()
				return
			}
			raise(&u.savedIndex, int64(applied.Index))
			u.durable.Store(flushed)
			p.manager.enqueue(p, taskRemoveOld)
		}
	}
	r.CheckpointLocal(applied.Index, applied.Term, applied.Encode(), flushed.Manifest, durable)
}

const (
	// smallArchive is the size in bytes, of the producer archive and the share groups together, up to which a state is
	// small enough for a checkpoint with every flush.
	smallArchive = 64 << 10
	// savedPerSecond limits how often larger states are checkpointed. A partition waits one second between checkpoints
	// for each savedPerSecond bytes of the node's producer memory and its own share group state.
	savedPerSecond = 2 << 20
	// manifestPerSecond bounds the writing of a partition's manifest, in bytes. That is about a
	// thousand segments.
	manifestPerSecond = 64 << 10
)

// saveDue says whether this flush is followed by a checkpoint. With a large state or manifest, some flushes skip the
// checkpoint, unless the write-ahead log waits for one or the node stops. A restart then has more entries to apply.
func (u *upkeep) saveDue(now time.Time, size state.Size) bool {
	p := u.p
	if !u.saveWanted.Load() && !p.manager.ending.Load() && now.Sub(u.savedAt) < time.Duration(u.manifestBytes/manifestPerSecond)*time.Second {
		return false
	}
	if size.Archive+size.Shares <= smallArchive || u.saveWanted.Load() || p.manager.ending.Load() {
		return true
	}
	bytes := p.manager.stats.producers.Bytes.Used() + int64(size.Shares)
	pause := time.Duration(bytes/(savedPerSecond/1000)) * time.Millisecond
	return now.Sub(u.savedAt) >= pause
}

// raise sets v to n unless it is higher.
func raise(v *atomic.Int64, n int64) {
	for {
		old := v.Load()
		if n <= old || v.CompareAndSwap(old, n) {
			return
		}
	}
}

// writeback writes the appended records to the disk, so that the next flush has little left to do.
func (u *upkeep) writeback() {
	p := u.p
	unread := u.unread()
	_ = p.store.With(func(l *segment.Log) error {
		l.Writeback(iosched.Flush, unread)
		return nil
	})
}

// cachedAfterRead is how many bytes a follower writes after a client's fetch until it counts as
// unread.
const cachedAfterRead = 256 << 20

// unread says whether this replica's records may leave the page cache once they are on disk. That
// is so for a follower that neither clients nor compaction read. Then the cache holds the records
// of leaders for longer, and the next writes reuse the freed pages.
func (u *upkeep) unread() bool {
	p, at := u.p, u.readAt.Load()
	fetched := at != 0 && p.Written()-at <= cachedAfterRead
	return p.Leading() == notLeading && !fetched && !p.manager.topicConfig(p.topic).Compaction.Enabled
}

// removeRetired removes the generations that are no longer needed.
func (u *upkeep) removeRetired() {
	p := u.p
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil {
		return
	}
	if err := p.store.RemoveRetired(); err != nil {
		p.logger.Error("failed to remove a replaced segment directory; retrying at the next start", "error", err)
	}
}

// stopIfFailed stops the node if background work has made the log fail (docs/internals/raft.md,
// rule 11). The next append would do that too, but may never come. Until a restart such a log can't
// be repaired, compacted or trimmed.
func (u *upkeep) stopIfFailed(l *segment.Log) {
	if err := l.State().Failure; err != nil {
		_ = u.p.storageFailed("changing the files of", err)
	}
}

// maintain does the periodic work:
//
//  1. Stop the node if the segments have failed. Give them the topic's present configuration.
//  2. If the topic is compacted, close an old active segment, and ask how far the other replicas have compacted.
//  3. Note which producers and consumers are quiet.
//  4. If this replica leads, propose a later log start if retention asks for it.
//  5. Remove the files below the log start, and a staged full copy that is obsolete because entries were applied up to
//     its index. On a full disk, also remove the part of a file that lies below the log start.
func (u *upkeep) maintain() {
	p := u.p
	now := p.manager.cfg.Clock.Now()
	cfg := p.manager.topicConfig(p.topic)
	_ = p.store.With(func(l *segment.Log) error {
		u.stopIfFailed(l)
		l.SetConfig(cfg.Segment)
		if cfg.Compaction.Enabled && l.CloseOld(now) {
			p.manager.markDirty(p, 0)
		}
		return nil
	})
	if cfg.Compaction.Enabled {
		u.askCleaned(now)
	}
	if sweep := p.machine.NoteQuiet(p.manager.quietProducers()); sweep {
		p.manager.enqueue(p, taskSweep)
	}
	u.polls.age(now)
	p.server.Tidy(now)
	if p.Leading() != notLeading && !p.health.Diverged() { // The timestamps of a diverged replica can't be trusted.
		if due := u.retentionAt.Add(p.manager.cfg.Limits.RetentionInterval); !now.Before(due) {
			u.retentionAt = now
			if start := u.retention(clock.Expiry(p.manager.cfg.Clock), &cfg); start > p.offsets.LogStart() {
				p.submit(&state.CommandProposal{Kind: state.CommandLogStart, Arg: start})
			}
		}
	}
	u.removeOld()
	u.shorten()
	p.unstageUpTo(p.machine.AppliedIndex())
}

// retention returns the offset at which the log may start by the topic's configuration. Records
// that a follower has yet to fetch are kept, until the log has grown by Limits.PinBytes beyond
// retention.bytes.
func (u *upkeep) retention(now time.Time, cfg *TopicConfig) (start int64) {
	p := u.p
	_ = p.store.With(func(l *segment.Log) error {
		if l.State().Start > p.offsets.LogStart() {
			return nil // The oldest records are in object storage, where package tier enforces retention.
		}
		start = p.shares.Retained(p.Tier().Retention(cfg, now), func(r Retention) int64 {
			under := cfg.Segment
			under.RetentionAge = r.Age
			return min(segment.StartInOversized(l, l.RetentionStart(now, under), under), p.offsets.HighWatermark())
		})
		over := int64(0)
		if cfg.Segment.RetentionBytes >= 0 {
			over = l.Size() - cfg.Segment.RetentionBytes
		}
		if over < p.manager.cfg.Limits.PinBytes {
			start = p.server.Pinned(now, start)
		}
		return nil
	})
	return start
}

// shorten frees the deleted part of the first segment if the disk is full.
func (u *upkeep) shorten() {
	p := u.p
	if p.manager.writable(false) == nil {
		return
	}
	_ = p.store.With(func(l *segment.Log) error {
		if err := segment.Shorten(l, &p.manager.shortening); err != nil {
			p.logger.Warn("failed to reclaim the disk space of deleted records", "error", err)
		}
		return nil
	})
}

// removeOld removes the files that the last durable checkpoint omits.
func (u *upkeep) removeOld() {
	flushed := u.durable.Swap(nil)
	if flushed == nil {
		return
	}
	if err := flushed.Durable(); err != nil {
		u.p.logger.Error("removing old segments", "error", err)
		u.durable.CompareAndSwap(nil, flushed) // the next maintenance tries again
	}
}
