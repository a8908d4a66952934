package partition

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// upkeep flushes a partition, gives its checkpoints to the write-ahead log, and removes files that
// are not needed any more. It also keeps the statistics that compaction needs about this work.
type upkeep struct {
	upkeepEnv
	written   atomic.Int64 // bytes of record batches applied since the partition was opened
	dirt      atomic.Int32 // since the last flush; raised under Manager.mu
	unflushed atomic.Int64 // bytes applied since the last flush
	// readAt is written at the last fetch of records, 0 if there was none.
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
	savedTo       uint64    // its index
	manifestBytes int       // of the last flush
	diskFull      bool      // the last flush has found the disk full
}

// upkeepEnv is what upkeep needs of its partition and its node.
type upkeepEnv struct {
	machine *state.Machine
	role    *role.Role
	store   *store.Store
	clock   clock.Clock
	logger  *slog.Logger

	flushInterval time.Duration // Limits.FlushInterval
	nodeUnflushed *atomic.Int64 // the sum of upkeep.unflushed over the node's partitions
	nodeEnding    *atomic.Bool  // the node flushes its partitions for the last time
	producers     *state.Totals // of the node

	config         func() TopicConfig
	enqueue        func(task)  // schedules background work
	markDirty      func()      // schedules a flush, which may be deferred
	freeReserve    func() bool // ManagerConfig.FreeReserve
	writable       func(internal bool) error
	lastCheckpoint func() (wal.Checkpoint, error)
	storageFailed  func(op string, err error) error
}

// dirty reports whether something was applied since the last flush, or a flush was asked for.
func (u *upkeep) dirty() bool { return u.dirt.Load() != clean }

// changed is the callback segment.Env.Changed. It requests a durable checkpoint and schedules a repair step.
func (u *upkeep) changed() {
	u.saveDurably()
	u.enqueue(taskRepair)
}

// saveDurably requests a checkpoint with an fsync.
func (u *upkeep) saveDurably() {
	u.syncWanted.Store(true)
	u.markDirty()
	u.flushSoon()
}

// flushSoon schedules a flush that is not deferred, because something waits for it.
func (u *upkeep) flushSoon() {
	if u.flushScheduled.Swap(true) {
		return
	}

	u.clock.AfterFunc(u.flushInterval, func() {
		u.flushScheduled.Store(false)
		if u.syncWanted.Load() {
			u.enqueue(taskFlush)
		}
	})
}

// forgetUnflushed takes the partition's unflushed bytes out of the counts.
func (u *upkeep) forgetUnflushed() { u.nodeUnflushed.Add(-u.unflushed.Swap(0)) }

// flush makes the segments durable up to the last applied entry. Only then does it give the
// write-ahead log the checkpoint that says so (docs/internals/raft.md, rule 7).
func (u *upkeep) flush() {
	r := u.role.Raft()
	if r == nil {
		return
	}
	g := u.store.Acquire()
	defer u.store.Release()
	if g == nil || u.role.Fault() != nil {
		return
	}
	// Cleared before the state is taken: an entry applied from here on makes the partition dirty
	// again.
	u.dirt.Store(clean)
	u.forgetUnflushed()
	if err := u.mayWrite(g.Log); err != nil {
		u.postpone(false, err)
		return
	}

	now := u.clock.Now()
	applied := u.machine.Checkpoint(now, func(size state.Size) bool { return u.saveDue(now, size) })
	due := applied.Encode != nil
	u.olderEntries.settle(r.Status(), applied.Term, now)
	synced := due && u.syncWanted.Swap(false) // like dirt, it is cleared before the manifest is built
	flushed, err := u.store.Flush(g)
	if segment.DiskFull(err) && synced && u.freeReserve() { // This checkpoint may let retention free the disk.
		flushed, err = u.store.Flush(g)
	}
	if segment.DiskFull(err) {
		if synced {
			u.saveTrimmed(r, g, applied.Index)
		}
		u.postpone(synced, err)
		return
	}
	if err != nil {
		u.storageFailed("flushing", err)
		return
	}
	u.diskFull = false
	u.manifestBytes = len(flushed.Manifest)
	if !due {
		u.markDirty()
		if u.syncWanted.Load() {
			u.flushSoon()
		}
		return
	}
	u.savedAt = now
	u.savedTo = applied.Index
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
			u.enqueue(taskRemoveOld)
		}
	}
	r.CheckpointLocal(applied.Index, applied.Term, applied.Encode(), flushed.Manifest, durable)
}

// saveTrimmed lets retention free a disk that is too full for a flush. It saves the last checkpoint again, without the
// segments below the log start. applied is the index of the last applied entry.
func (u *upkeep) saveTrimmed(r Replica, g *store.Generation, applied uint64) {
	last, err := u.lastCheckpoint()
	overtaken := last.Index > applied  // by a snapshot, which may have other files
	underWay := last.Index < u.savedTo // A later checkpoint would list the segments again.
	if err != nil || overtaken || underWay {
		return
	}

	trimmed, err := u.store.Trim(g, u.machine.Offsets().LogStart())
	if err != nil {
		u.logger.Error("removing old segments", "error", err)
		return
	}

	r.CheckpointLocal(last.Index, last.Term, last.State, trimmed.Manifest, func(err error) {
		if err == nil { // Otherwise the flush that follows tries again.
			u.durable.Store(trimmed)
			u.enqueue(taskRemoveOld)
		}
	})
}

// mayWrite returns an error if the log has buffered records that must not take the last space of the disk. That is left
// to the flushes that free space, and to the write-ahead log.
func (u *upkeep) mayWrite(l *segment.Log) error {
	awaited := u.syncWanted.Load() || u.saveWanted.Load()
	if awaited || !l.State().Buffered {
		return nil
	}
	return u.writable(true)
}

// postpone repeats a flush later, because the disk has no space for the buffered records. They stay in memory and in the
// write-ahead log meanwhile.
func (u *upkeep) postpone(synced bool, err error) {
	if !u.diskFull {
		u.diskFull = true
		u.logger.Warn("the disk is full: the latest records stay in the write-ahead log", "error", err)
	}

	if synced {
		u.saveDurably()
	} else {
		u.markDirty()
	}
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
	if !u.saveWanted.Load() && !u.nodeEnding.Load() && now.Sub(u.savedAt) < time.Duration(u.manifestBytes/manifestPerSecond)*time.Second {
		return false
	}
	if size.Archive+size.Shares <= smallArchive || u.saveWanted.Load() || u.nodeEnding.Load() {
		return true
	}
	bytes := u.producers.Bytes.Used() + int64(size.Shares)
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
	unread := u.unread()
	_ = u.store.With(func(l *segment.Log) error {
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
	at := u.readAt.Load()
	fetched := at != 0 && u.written.Load()-at <= cachedAfterRead
	return u.machine.Leading() == notLeading && !fetched && !u.config().Compaction.Enabled
}

// removeRetired removes the generations that are no longer needed.
func (u *upkeep) removeRetired() {
	g := u.store.Acquire()
	defer u.store.Release()
	if g == nil {
		return
	}
	if err := u.store.RemoveRetired(); err != nil {
		u.logger.Error("failed to remove a replaced segment directory; retrying at the next start", "error", err)
	}
}

// stopIfFailed stops the node if background work has made the log fail (docs/internals/raft.md,
// rule 11). The next append would do that too, but may never come. Until a restart such a log can't
// be repaired, compacted or trimmed.
func (u *upkeep) stopIfFailed(l *segment.Log) {
	if err := l.State().Failure; err != nil {
		_ = u.storageFailed("changing the files of", err)
	}
}

// removeOld removes the files that the last durable checkpoint omits.
func (u *upkeep) removeOld() {
	flushed := u.durable.Swap(nil)
	if flushed == nil {
		return
	}
	if err := flushed.Durable(); err != nil {
		u.logger.Error("removing old segments", "error", err)
		u.durable.CompareAndSwap(nil, flushed) // the next maintenance tries again
	}
}
