package partition

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// upkeep flushes a partition, gives its checkpoints to the write-ahead log, and removes files that
// are not needed any more. It also keeps the figures that compaction needs about this work.
type upkeep struct {
	p         *Partition
	dirty     atomic.Bool  // something was applied since the last checkpoint
	unflushed atomic.Int64 // bytes appended since the last flush
	unwritten atomic.Int64 // bytes appended since the kernel was asked to write
	// readAt is Partition.Written at the last fetch of records, 0 if there was none.
	readAt atomic.Int64
	// savedStart and savedEnd are the log's start and end in the last checkpoint that is known to
	// be durable.
	savedStart, savedEnd atomic.Int64
	savedIndex           atomic.Int64 // raft index of a durable checkpoint
	saveWanted           atomic.Bool  // the write-ahead log waits for a checkpoint
	syncWanted           atomic.Bool  // tombstones wait for savedIndex to rise
	olderEntries         olderEntries
	tombstonesWait       atomic.Int64 // compact.Progress.Waits of the last compaction
	compactionPauses     atomic.Int32 // calls of PauseCompaction that are in force

	// The manager's step alone uses these.
	savedAt      time.Time // of the last checkpoint given to the write-ahead log
	removedBelow int64     // log start up to which files have been removed
	retentionAt  time.Time // when retention was last looked at
	askedClean   int64     // segment.CleanPoint.Clean at the last call of askCleaned
}

// flush makes the segments durable up to the last applied entry. Only then does it give the
// write-ahead log the checkpoint that says so (docs/internals/raft.md, rule 7).
func (u *upkeep) flush() {
	p := u.p
	r := p.raft()
	if r == nil {
		return
	}
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil || p.fault.Load() != nil {
		return
	}
	u.olderEntries.note(p.mixedReleases())
	// Cleared before the state is taken: an entry applied from here on makes the partition dirty
	// again.
	u.dirty.Store(false)
	u.unflushed.Store(0)
	now := p.m.cfg.Clock.Now()
	p.mu.Lock()
	index, term, start, end := p.st.index, p.st.term, p.st.start, p.st.end
	p.st.ages = p.aging.ages(now)
	due := u.saveDue(now)
	var encode func() []byte
	if due {
		encode = p.st.encoder()
	}
	p.mu.Unlock()
	g.SetMixed(u.olderEntries.settle(r.Status(), term, now))
	if end > 0 {
		err := p.store.Flush(g, end)
		if segment.DiskFull(err) && start > u.savedStart.Load() && p.freeReserve() {
			err = p.store.Flush(g, end) // files can be removed only after this, so the disk would stay full
		}
		if segment.DiskFull(err) {
			p.logger.Error("no room to flush; trying again later", "error", err)
			p.m.markDirty(p, 0)
			return
		} else if err != nil {
			p.storageFailed("flushing", err)
			return
		}
	}
	if !due {
		p.m.markDirty(p, 0)
		return
	}
	u.savedAt = now
	u.saveWanted.Store(false)
	// A checkpoint costs an fsync of its own only if something waits for it to be durable: files
	// below the log start may be removed only once no restart can begin at an older log start, and
	// segments may be compacted only below the records that no restart applies again.
	var durable func(error)
	if u.syncWanted.Swap(false) || start > u.savedStart.Load() || u.compactable(g.Log, end) {
		durable = func(err error) {
			if err == nil {
				raise(&u.savedStart, start)
				raise(&u.savedEnd, end)
				raise(&u.savedIndex, int64(index))
				p.m.enqueue(p, taskRemoveOld)
			}
		}
	}
	r.CheckpointSynced(index, term, encode(), durable)
}

const (
	// smallArchive is how many bytes a partition's archive of producers may have for the state to
	// be given to the log with every flush.
	smallArchive = 64 << 10
	// savedPerSecond bounds the writing of larger states, of all partitions together, in bytes of
	// memory that producers take on the node.
	savedPerSecond = 2 << 20
)

// saveDue says whether this flush is followed by a checkpoint. With a large state not every flush
// is, unless the write-ahead log waits for it or the node stops. A restart then has more entries to
// apply. mu is held.
func (u *upkeep) saveDue(now time.Time) bool {
	p := u.p
	if p.st.producers.quiet.size+p.st.shares.Bytes() <= smallArchive || u.saveWanted.Load() || p.m.ending.Load() {
		return true
	}
	pause := time.Duration((p.m.stats.producerBytes.Load()+int64(p.st.shares.Bytes()))/(savedPerSecond/1000)) * time.Millisecond
	return now.Sub(u.savedAt) >= pause
}

// renewPoint asks for a flush if a power cut has left an old recovery point. Compaction and the
// scrubber stop at that point, and an idle follower has no other reason to flush.
func (u *upkeep) renewPoint() {
	_ = u.p.store.With(func(l *segment.Log) error {
		if segment.PointBehind(l) {
			u.p.m.markDirty(u.p, 0)
		}
		return nil
	})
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

// writeback asks the kernel to begin writing, so that the next flush has little left to do.
func (u *upkeep) writeback() {
	p := u.p
	unread := u.unread()
	_ = p.store.With(func(l *segment.Log) error {
		l.Writeback(unread)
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
	return p.leading.Load() == 0 && (at == 0 || p.Written()-at > cachedAfterRead) && !p.m.topicConfig(p.topic).Compaction.Enabled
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
		p.logger.Error("removing a replaced generation; it goes at the next start", "error", err)
	}
}

// stopIfFailed stops the node if background work has made the log fail (docs/internals/raft.md,
// rule 11). The next append would do that too, but may never come. Until a restart such a log can't
// be repaired, compacted or trimmed, and its files may disagree with its state in memory. A lost
// file or directory only fences the replica.
func (u *upkeep) stopIfFailed(l *segment.Log) {
	if err := segment.Failure(l); err != nil {
		_ = u.p.storageFailed("changing the files of", err)
	}
}

// maintain does the periodic work:
//
//  1. Stop the node if the segments have failed. Give them the topic's present configuration.
//  2. If the topic is compacted, make its records ready for that: see rollOld, saveSealed and
//     askCleaned.
//  3. Note which producers are quiet.
//  4. If this replica leads, propose a later log start if retention asks for it.
//  5. Remove the files below the log start, and a full copy that entries had overtaken before it
//     was complete.
func (u *upkeep) maintain() {
	p := u.p
	now := p.m.cfg.Clock.Now()
	cfg := p.m.topicConfig(p.topic)
	_ = p.store.With(func(l *segment.Log) error {
		u.stopIfFailed(l)
		l.SetConfig(cfg.Segment)
		return nil
	})
	if cfg.Compaction.Enabled {
		u.rollOld(now, cfg.Segment)
		u.saveSealed()
		u.askCleaned(now)
	}
	p.aging.noteQuiet()
	p.server.Tidy(now)
	if p.leading.Load() != 0 {
		if due := u.retentionAt.Add(p.m.cfg.Limits.RetentionInterval); !now.Before(due) {
			u.retentionAt = now
			if start := u.retention(now, &cfg); start > p.logStart.Load() {
				p.submit(&commandProposal{p: p, kind: commandLogStart, arg: start})
			}
		}
	}
	u.removeOld()
	p.mu.Lock()
	applied := p.st.index
	p.mu.Unlock()
	p.unstageUpTo(applied)
}

// retention returns the offset at which the log may start by the topic's configuration. Records
// that a follower has yet to fetch are kept, until the log has grown by Limits.PinBytes beyond
// retention.bytes.
func (u *upkeep) retention(now time.Time, cfg *TopicConfig) (start int64) {
	p := u.p
	_ = p.store.With(func(l *segment.Log) error {
		oldest, unsure := p.health.RetentionStart(l, now, cfg.Segment)
		if unsure >= 0 {
			p.times.Want(unsure)
			u.retentionAt = time.Time{} // the search goes on with the next maintenance
		}
		start = min(oldest, p.hw.Load())
		over := int64(0)
		if cfg.Segment.RetentionBytes >= 0 {
			over = l.Size() - cfg.Segment.RetentionBytes
		}
		if over < p.m.cfg.Limits.PinBytes {
			start = p.server.Pinned(now, start)
		}
		return nil
	})
	return start
}

// removeOld removes the files below the log start of the last durable checkpoint. A restart needs
// the files above it, even if the log start has moved on.
func (u *upkeep) removeOld() {
	p := u.p
	_ = p.store.With(func(l *segment.Log) error {
		start := min(p.logStart.Load(), u.savedStart.Load())
		if start == u.removedBelow && len(l.Bases(0, start+1)) < 2 { // a repair may have added files
			return nil
		}
		p.producerSnapshots.noteRemoval(true)
		err := l.RemoveBelow(start)
		p.producerSnapshots.noteRemoval(false)
		if err != nil {
			p.logger.Error("removing old segments", "error", err)
			return nil
		}
		p.producerSnapshots.tidy(l)
		if start < l.EndOffset() || l.Size() == 0 { // else the write-ahead log still uses the last file
			u.removedBelow = start
		}
		return nil
	})
}
