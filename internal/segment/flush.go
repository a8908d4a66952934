package segment

import (
	"errors"
	"hash/crc32"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/vfs"
)

// How appended batches reach the disk:
//
//  1. Append writes batches to the active segment's .log file. Their index entries wait in memory.
//     spill writes them to the index files when there are spillEntries of them, when the segment
//     ends, and at Close.
//  2. Writeback asks the kernel to begin writing the .log file to the disk, so that a flush has
//     less to wait for.
//  3. Flush syncs the .log files that were written, and the index files that are due. Then it
//     writes the transaction indexes of segments that have ended, replaces leader-epoch-checkpoint
//     if epochs have begun, and syncs the directory if names have changed in it. Then it adds the
//     summaries of segments that have ended. Last it writes recovery-point, which says that all of
//     this is on disk.
//
// There is one other place that syncs a .log file: Files does so before it closes one that has
// unsynced bytes (package files).

const (
	// spillEntries is how many index entries wait in memory: 64 stand for 256 KiB of log, which
	// recovery has to walk again after the process was killed.
	spillEntries = 64
	// indexSyncBytes is how much a segment grows between two syncs of its index. After a power cut
	// at most this much is walked again to rebuild it.
	indexSyncBytes = 64 << 20
	// writebackBytes is how much must be dirty before the kernel is asked to begin writing.
	writebackBytes = 256 << 10
)

// flushState records the part of the log that is known to be on disk, and the work for the next
// flush. Log.mu guards it.
type flushState struct {
	flushed      int64 // everything below this offset is on disk
	newNames     bool  // names in the directory have changed since it was last synced
	dirSynced    bool  // this process has synced the directory; a killed one may have left names that are not durable
	parentSynced bool  // the directory's own name is durable
	epochsDirty  bool  // leader-epoch-checkpoint is out of date
	epochSum     int64 // CRC-32C of leader-epoch-checkpoint, as it was written last

	point        slot  // the file recovery-point
	pointExists  bool  // the file exists
	pointCurrent bool  // the file covers the whole log, indexes included, so that Close has nothing to write
	pointBase    int64 // base of the segment that the file names; -1 if there is none
	pointSynced  int64 // pointBase of the version that is known to be on disk. Guarded by flushMu.

	// pointData is the content of recovery-point, as it was found or written last; nil if it is not
	// usable. Guarded by flushMu.
	pointData []byte

	// pointUnchecked: no version that a power cut may leave has a lower uncheckedBelow. Guarded by
	// flushMu.
	pointUnchecked int64

	held []*slot // files that stay open after a failure: see Log.hold. Guarded by flushMu.

	// unremoved has left the log, and still has files: a full disk may refuse their removal.
	// Guarded by flushMu.
	unremoved *segment
}

// spill writes the waiting index entries to the index files. The caller holds appendMu, so that
// nothing else writes them.
func (l *Log) spill(s *segment) error {
	if len(s.indexer.entries) == 0 && len(s.indexer.times) == 0 && s.hasIndex {
		return nil
	}
	index, times := s.indexer.encode()
	if err := s.index.Write(!s.hasIndex, index, s.index.size); err != nil {
		return err
	}
	if err := s.times.Write(!s.hasIndex, times, s.times.size); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !s.hasIndex {
		s.hasIndex, l.newNames = true, true
	}
	s.index.wrote(index)
	s.times.wrote(times)
	s.indexer.entries, s.indexer.times = s.indexer.entries[:0], s.indexer.times[:0]
	return nil
}

// Writeback asks the kernel to begin writing the appended bytes, so that the next Flush finds
// little to do. It is cheap and promises nothing; call it as often as appending. With unread, the
// active segment's bytes of earlier calls leave the page cache, as far as they are on disk.
func (l *Log) Writeback(unread bool) {
	l.mu.Lock()
	s := l.activeLocked()
	if s == nil || l.closed || s.size-s.writtenBack < writebackBytes {
		l.mu.Unlock()
		return
	}
	from := s.writtenBack &^ 4095
	n := s.size - from
	s.writtenBack = s.size
	l.mu.Unlock()
	f, err := s.log.Acquire(false)
	if err != nil {
		return // Flush will return the error
	}
	defer s.log.Release()
	_ = f.StartWriteback(from, n)
	if unread {
		vfs.DropCache(f, 0, from)
		s.checked.forget() // the kernel's read-ahead may bring the bytes back before a fetch misses them
	}
}

// writeAhead writes a piece of a file that is synced once it is whole, and has the kernel begin
// with it. Otherwise the sync would find up to a segment to write, and the write-ahead log would
// have to wait behind all of that.
func writeAhead(f vfs.File, b []byte, off int64) error {
	if _, err := f.WriteAt(b, off); err != nil {
		return err
	}
	_ = f.StartWriteback(off, int64(len(b))) // a hint; the sync returns any error
	return nil
}

// Flush makes durable everything that was appended before the call, with the names of new files and
// the epochs, and returns its end offset. It is safe beside Append and reads. After an error
// nothing that was not durable before may be believed to be, and the flush is not retried.
func (l *Log) Flush() (end int64, err error) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return 0, err
	}
	if err := l.files.Err(); err != nil {
		return 0, l.fail(err)
	}
	if err := l.flush(false); err != nil {
		return 0, l.fail(err)
	}
	return l.flushedOffset(), nil
}

// flushAll is Flush with the active segment's index, so that the next Open has nothing to read. The
// caller holds flushMu and appendMu.
func (l *Log) flushAll() error {
	l.mu.RLock()
	current, active := l.pointCurrent && !l.epochsDirty && !l.newNames, l.activeLocked()
	l.mu.RUnlock()
	if current || active == nil && !l.newNames {
		return nil
	}
	if active != nil && (len(active.indexer.entries) > 0 || active.hasIndex) {
		if err := l.spill(active); err != nil {
			return l.fail(err)
		}
	}
	return l.fail(l.flush(true))
}

// flushWork lists the data that one flush has to make durable.
type flushWork struct {
	end        int64         // everything below it is on disk afterwards
	segments   []segmentWork // those with something to sync
	epochs     []byte        // the new leader-epoch-checkpoint; nil if it stays
	newNames   bool          // the directory has to be synced
	newPoint   bool          // recovery-point has to be created
	syncPoint  bool          // recovery-point has to be synced: the active file was reused, and may have old records of another log behind the point
	syncParent bool          // the parent directory has to be synced
	point      recoveryPoint // valid once all of this is done
}

// segmentWork is a segment with bytes to sync, as it was when the flush began.
type segmentWork struct {
	s          *segment
	log, index bool // which of its files
	mayBeLost  bool // no batch waits for the sync, and the repair of a lost file needs the flush
	size       int64

	indexFile, timesFile indexFile
}

// flush makes the batches durable that were appended before the call. all includes the active
// segment's index, even if it is not due. The caller holds flushMu, and appendMu if all is set.
func (l *Log) flush(all bool) error {
	w, clean := l.beginFlush(all)
	if clean && !all {
		return nil
	}
	err := l.writeOut(&w)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		// If the disk was full, the next flush has the same to do.
		for _, it := range w.segments {
			it.s.dirty = it.s.dirty || it.log
		}
		l.newNames = l.newNames || w.newNames
		l.epochsDirty = l.epochsDirty || w.epochs != nil
		return err
	}
	l.flushed, l.pointExists, l.dirSynced, l.parentSynced = w.end, true, true, true
	l.pointBase = w.point.base
	l.pointCurrent = all
	return nil
}

// beginFlush collects the work of a flush. clean reports that nothing is due.
func (l *Log) beginFlush(all bool) (w flushWork, clean bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w = flushWork{end: l.end, newNames: l.newNames || !l.dirSynced, newPoint: !l.pointExists, syncParent: !l.parentSynced}
	w.point, w.segments = l.pointLocked(), l.unsyncedLocked(all)
	if s := l.activeLocked(); s != nil && s.extent != nil {
		w.syncPoint = s.extent.OverOld()
	}
	// Where gaps are allowed, only the point shows that the last flushed file has become shorter,
	// or that one of its offsets has changed. That includes the flush that passes the last gap.
	w.syncPoint = w.syncPoint || l.cleaned.Holes > 0 && l.flushed <= l.cleaned.Holes
	// A killed process may have replaced a point that lay behind the log's end, without a sync.
	w.syncPoint = w.syncPoint || l.pointExists && !l.dirSynced
	if l.epochsDirty {
		// Unless the point confirms this file, a start believes a batch's changed epoch.
		w.epochs, w.syncPoint = l.epochs.encode(), true
		l.epochSum = int64(crc32.Checksum(w.epochs, castagnoli))
	}
	w.point.epochSum = l.epochSum
	clean = len(w.segments) == 0 && !l.newNames && !l.epochsDirty && l.flushed == w.end && l.pointExists &&
		len(l.waitingTxnIndexesLocked()) == 0 && len(l.unsummedLocked()) == 0 && l.summaries != staleSummaries
	l.newNames, l.epochsDirty = false, false
	return w, clean
}

// unsyncedLocked returns the segments that have something to sync, and marks them as clean. An
// index is due when its segment is sealed, when the segment has grown by indexSyncBytes, or with
// all.
func (l *Log) unsyncedLocked(all bool) (work []segmentWork) {
	for i, s := range l.segs {
		active := i == len(l.segs)-1
		s.ownLocked()
		w := segmentWork{s: s, log: s.dirty, mayBeLost: s.sealedIdle && !active, size: s.size, indexFile: s.index, timesFile: s.times}
		w.index = s.indexUnsynced() && (!active || all || s.size-s.syncedAt >= l.files.limits.IndexSyncBytes)
		if w.log || w.index {
			s.dirty = false
			s.index.nextCRC, s.times.nextCRC = 0, 0
			work = append(work, w)
		}
	}
	return work
}

// pointLocked returns the recovery point that is true once everything in the log is synced. For
// index bytes that are not synced it has a CRC, by which a restart finds out whether they reached
// the disk.
func (l *Log) pointLocked() recoveryPoint {
	p := recoveryPoint{base: l.end, offset: l.end, tally: untallied}
	if s := l.activeLocked(); s != nil {
		p = recoveryPoint{base: s.base, pos: s.size, offset: l.end, maxTs: s.indexer.maxTs, maxOff: s.indexer.maxOff, since: -1,
			index: s.index.indexExtent, times: s.times.indexExtent}
		if len(s.indexer.entries) == 0 && len(s.indexer.times) == 0 {
			p.since = s.indexer.since
		}
		p.tally = s.summaryLocked().tally
	}
	p.abortsFrom = l.abortsFrom
	if p.uncheckedBelow = l.times.uncheckedBelow.Load(); l.times.mixed.Load() {
		p.uncheckedBelow = allUnchecked
	}
	if p.uncheckedBelow > 0 {
		p.exactBelow = l.exactTimesEnd()
	}
	return p
}

// writeOut does the work of a flush. The order matters: the recovery point must never cover bytes
// that are not on disk.
func (l *Log) writeOut(w *flushWork) error {
	for _, s := range w.segments {
		if err := l.syncSegment(s, w); err != nil {
			return err
		}
	}
	wrote, err := l.writeTxnIndexes()
	if err != nil {
		return err
	}
	w.newNames = w.newNames || wrote
	fsys := l.files.fs
	if w.epochs != nil {
		w.newNames = true
		if err := replaceFile(fsys, l.file(epochFile), w.epochs); err != nil {
			return err
		}
	}
	if w.newPoint {
		w.newNames = true
		if _, err := l.point.Acquire(true); err != nil {
			return err
		}
		l.point.Release()
	}
	if w.newNames {
		if err := syncDir(fsys, l.dir); err != nil {
			return err
		}
	}
	if w.syncParent {
		if err := syncDir(fsys, filepath.Dir(l.dir)); err != nil {
			return err
		}
	}
	if err := l.writeSummaries(); err != nil {
		return err
	}
	// With a lower uncheckedBelow a restart would believe the headers of the new batches.
	w.syncPoint = w.syncPoint || w.point.uncheckedBelow > l.pointUnchecked
	data := w.point.encode()
	if err := l.writePoint(data); err != nil {
		return err
	}
	l.pointData = data
	if l.pointUnchecked = w.point.uncheckedBelow; !w.syncPoint {
		return nil
	}
	l.pointSynced = w.point.base
	return l.point.Sync()
}

// syncSegment syncs one segment's files for the flush f. None of them can have been deleted since
// the flush began, because RemoveBelow and Flush exclude each other. But a reader may have replaced
// the index files (setIndexHeld).
func (l *Log) syncSegment(w segmentWork, f *flushWork) error {
	s := w.s
	if w.log {
		if err := s.log.Sync(); err != nil && (!w.mayBeLost || !errors.Is(err, errNotExist)) {
			return err
		}
	}
	if !w.index {
		return nil
	}
	err := w.indexFile.Sync()
	if err == nil {
		err = w.timesFile.Sync()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.index.slot != w.indexFile.slot && (err == nil || errors.Is(err, errNotExist)) {
		f.newNames = true // the new files were synced before they got their names
		return nil
	}
	if err != nil {
		return err
	}
	s.index.synced, s.index.crc = w.indexFile.size, s.index.nextCRC
	s.times.synced, s.times.crc = w.timesFile.size, s.times.nextCRC
	s.syncedAt = w.size
	if point := &f.point; point.base == s.base {
		point.index.synced, point.index.crc = w.indexFile.size, 0
		point.times.synced, point.times.crc = w.timesFile.size, 0
	}
	return nil
}

// syncPointBeyond makes durable a recovery point that names no segment below end. Compaction calls
// it before it replaces such segments: a power cut may leave an older recovery point, and recovery
// would begin at a byte of a file that has other content.
func (l *Log) syncPointBeyond(end int64) error {
	l.mu.RLock()
	base := l.pointBase
	l.mu.RUnlock()
	if base < end {
		return ErrReplaced // the log was emptied and filled again
	}
	if l.pointSynced >= end {
		return nil
	}
	if err := l.syncPoint(); err != nil {
		return l.fail(err)
	}
	l.pointSynced = base
	return nil
}

// syncPoint makes the recovery point durable, also one that an earlier process has written. A sync
// alone is not enough if that process stopped after a failed sync (see recovery.writeBack). The
// bytes come from memory: the kernel may have dropped the page, and the file then has an older
// point. The caller holds flushMu.
func (f *flushState) syncPoint() error {
	if err := f.writePoint(f.pointData); err != nil {
		return err
	}
	return f.point.Sync()
}

// writePoint writes the recovery point. A lost file is made again. The caller holds flushMu.
func (f *flushState) writePoint(data []byte) error {
	err := f.point.Write(false, data, 0)
	if errors.Is(err, errNotExist) && data != nil {
		if err = replaceFile(f.point.FS(), f.point.Path(), data); err == nil {
			err = syncDir(f.point.FS(), filepath.Dir(f.point.Path()))
		}
	}
	return err
}
