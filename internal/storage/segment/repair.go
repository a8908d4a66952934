package segment

import (
	"errors"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// ErrOtherBatches says that a repair has got intact batches, but not those that the segment had.
// Begin again with another replica.
var ErrOtherBatches = errors.New("segment: the repaired segment does not match the checksum of the old one")

// Repair writes segments again, from the log start on. The log does not change until Commit. The
// caller repeats two steps until Done:
//
//  1. Copy copies intact blocks from the old file, and returns the offsets that it could not copy.
//  2. Append adds the batches with those offsets, which the caller has fetched from another replica.
//
// Call Abort at the end in any case. A Repair is not safe for concurrent use, and a log has one at
// a time.
type Repair struct {
	log   *Log
	old   []*segment // the segments that the repair replaces
	own   reader     // reads the segment under repair; zero if another replica supplies everything
	out   writer
	limit int64  // maximum size of a new file, in bytes
	buf   []byte // the blocks that Copy has read last

	base, end int64 // old has the offsets [base, end)
	next      int64 // the first offset that is missing
	floor     int64 // the next batch may begin below next, but not below this offset
	trimmed   bool  // offsets below the log start were left out

	holes, horizon int64           // Cleaning.Holes and Cleaning.Horizon of the source replicas
	sum            uint64          // total of record.Sum over the new batches
	epochs         manifest.Epochs // the leader epochs of the new batches
}

// MarkDiverged notes that the log's batches differ from those of the other replicas. The flag stays in the manifest
// until RepairAll succeeds.
func (l *Log) MarkDiverged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.head.Diverged = true
	l.env.Changed()
}

// Repair begins to rewrite the segment that contains offset. Errors are *OffsetError, ErrClosed and the log's failure.
func (l *Log) Repair(offset int64) (*Repair, error) { return beginRepair(l, offset, false) }

// RepairAll begins to replace all batches and leader epochs that the log has now with those of one
// other replica. It is needed for a diverged log, and for corruption below that replica's Horizon.
// Appends may continue meanwhile. Errors are ErrClosed and the log's failure.
func (l *Log) RepairAll() (*Repair, error) { return beginRepair(l, 0, true) }

// beginRepair begins a repair of the whole log, or else of the segment that contains offset.
func beginRepair(l *Log, offset int64, wholeLog bool) (*Repair, error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return nil, err
	}

	start := l.head.Start
	end := l.endLocked()
	r := &Repair{
		log:   l,
		old:   l.segs,
		out:   writer{log: l, class: iosched.CatchUp},
		base:  start,
		end:   end,
		limit: l.cfg.SegmentBytes,
	}

	switch {
	case wholeLog:
		l.appended = manifest.Epochs{} // From now on appends record their leader epochs for Commit.
	case offset < start || offset >= end:
		return nil, &OffsetError{Offset: offset, Start: start, End: end}
	default:
		s := l.segs[segmentAt(l.segs, offset)]
		r.old = []*segment{s}
		r.own = newReader(l, s)
		r.own.class = iosched.CatchUp
		r.base = s.row.Base
		r.end = s.row.End.Offset
		r.limit = max(r.limit, s.row.End.Pos)
	}

	// Later appends go to a new segment, so that the old ones do not change during the repair.
	active(r.old).close(l.head.Geometry)

	// Only the log's first batch may begin below its first offset.
	r.next = r.base
	if r.base > start {
		r.floor = r.base
	}
	return r, nil
}

// replacesWholeLog reports whether RepairAll has begun the repair.
func (r *Repair) replacesWholeLog() bool { return r.own.seg == nil }

// mayCopy reports whether the repair may use the intact blocks of the old file.
func (r *Repair) mayCopy() bool { return !r.replacesWholeLog() && !r.own.seg.refuted.Load() }

// Done reports whether no offset is missing any more.
func (r *Repair) Done() bool { return r.next >= r.end }

// Copy copies about maxBytes of intact blocks. If the next block is corrupt, it returns the
// offsets [from, to) to fetch; otherwise from equals to. Errors are *files.IOError, ErrReplaced and
// ErrOtherBatches, and end the repair.
func (r *Repair) Copy(maxBytes int64) (from, to int64, err error) {
	if start := r.log.State().Start; start > r.next {
		r.next = min(start, r.end)
		r.trimmed = true
	}
	if r.Done() || !r.mayCopy() {
		return r.next, r.end, nil
	}

	blockStart, blockEnd, err := r.own.block(r.next)
	r.own.at = blockStart
	if err == nil {
		r.buf, err = r.own.read(r.buf[:0], min(maxBytes, chunkBytes), r.end)
	}
	if files.DamageOf(err) != nil {
		return r.next, blockEnd.Offset, nil
	}
	if err != nil {
		return 0, 0, err
	}

	for h, b := range batchesOf(r.buf) {
		if h.LastOffset() < r.next {
			continue
		}
		if err := r.add(h, b, r.own.index.Newest(h, b)); err != nil {
			return 0, 0, err
		}
	}
	r.next = r.own.at.Offset
	return r.next, r.next, nil
}

// Append adds the next batches from another replica, which has no further batches below the offset end. source is that
// replica's compaction progress, of which only Holes and Horizon are used. Append checks each batch. After a
// *SequenceError or an error of package record nothing was added, and another replica may be asked. Other errors are
// those of Copy.
func (r *Repair) Append(batches []byte, end int64, source manifest.Cleaning) error {
	checkBatch := func(b []byte) (record.Header, error) {
		h, err := record.Check(b)
		if err == nil && h.LastOffset() >= r.end {
			err = &SequenceError{Got: h.LastOffset() + 1, Want: r.end}
		}
		return h, err
	}

	end = min(end, r.end)
	want := sequence{floor: r.floor, next: r.next, end: end, holes: source.Holes}
	if _, err := checkSequence(batches, checkBatch, want); err != nil {
		return err
	}

	// The source's compaction matters only for the offsets that it supplies.
	if source.Holes > r.next {
		r.holes = max(r.holes, min(source.Holes, r.end))
	}
	r.horizon = max(r.horizon, min(source.Horizon, r.end))

	for h, b := range batchesOf(batches) {
		newest, _ := index.Newest(h, b, true) // A later lookup or compaction pass reports unreadable records.
		if err := r.add(h, b, newest); err != nil {
			return err
		}
	}
	r.next = max(r.next, end)
	return nil
}

// add writes the next batch. newest is the largest timestamp of its records.
func (r *Repair) add(h record.Header, batch []byte, newest int64) error {
	if h.BaseOffset < r.floor {
		return ErrOtherBatches // A fetched batch overlaps a local one.
	}
	if err := r.rollIfNeeded(h.BaseOffset, int64(len(batch))); err != nil {
		return err
	}

	r.next = h.LastOffset() + 1
	r.floor = r.next
	r.sum += record.Sum(h)
	r.epochs = r.epochs.Note(h.LeaderEpoch, h.BaseOffset)
	return r.out.add(h, batch, newest)
}

// rollIfNeeded begins a new segment for a batch if there is none yet, or if the batch does not fit into the last one.
func (r *Repair) rollIfNeeded(baseOffset, size int64) error {
	w := &r.out
	if len(w.segs) == 0 {
		return w.begin(min(r.base, baseOffset))
	}
	if w.builder.End.Pos+size <= r.limit {
		return nil
	}

	if err := w.end(baseOffset); err != nil {
		return err
	}
	return w.begin(baseOffset)
}

// Commit puts the new segments in the place of the old ones. Compaction treats the new segments as dirty, because the
// other replica may have compacted less. Errors are those of Copy, ErrClosed, and a *SequenceError if the repair is not
// done.
func (r *Repair) Commit() error {
	l := r.log

	// The new batches must equal the old ones, unless retention or compaction may have removed some.
	sameBatches := !r.replacesWholeLog() && !r.trimmed && max(r.holes, l.State().Holes) <= r.base
	if !r.Done() {
		return &SequenceError{Got: r.end, Want: r.next}
	}
	if sameBatches {
		if err := r.verifySum(); err != nil {
			return err
		}
	}

	// An empty log may have diverged too. It has no files to replace.
	hasFiles := len(r.old) > 0
	if hasFiles {
		if err := r.endOutput(); err != nil {
			return err
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if hasFiles {
		if err := r.out.installLocked(r.old); err != nil {
			return err
		}
	} else {
		l.env.Changed()
	}

	l.repairs++
	r.updateCleaningLocked()
	r.updateEpochsLocked()
	if r.replacesWholeLog() {
		l.head.Diverged = false
	}
	return nil
}

// endOutput ends and syncs the last new segment. If no batch is left, an empty segment covers the offsets.
func (r *Repair) endOutput() error {
	if len(r.out.segs) == 0 {
		if err := r.out.begin(r.base); err != nil {
			return err
		}
	}
	return r.out.end(r.end)
}

// updateCleaningLocked takes over the effects of the sources' compaction, and makes the new segments dirty.
func (r *Repair) updateCleaningLocked() {
	l := r.log
	c := &l.head.Cleaning

	c.Holes = max(c.Holes, r.holes)
	if r.horizon > r.base {
		// Horizon must rise in any case, so that a replica that is fetching from this log notices the repair.
		c.Horizon = max(r.horizon, c.Horizon+1)
	}

	c.Clean = min(c.Clean, r.base)
	l.clean = min(l.clean, c.Clean)
	l.stall.passed = min(l.stall.passed, r.base)
}

// updateEpochsLocked makes the log's leader epochs agree with the new batches.
func (r *Repair) updateEpochsLocked() {
	l := r.log
	if !r.replacesWholeLog() {
		// The source may have batches of epochs that this log never had.
		l.head.Epochs = l.head.Epochs.With(r.epochs).From(l.head.Start)
		return
	}

	// Of the log's own epochs only those stay that were appended during the repair.
	for _, e := range l.appended {
		r.epochs = r.epochs.Note(e.Epoch, e.Start)
	}
	l.head.Epochs = r.epochs.From(l.head.Start)
	l.appended = nil
}

// verifySum returns ErrOtherBatches unless the new batches match the checksum in the old segment's row.
//
// If they don't match a salvaged segment's row, either its local blocks or the row's checksum may be wrong. So the
// first mismatch fails the repair, and the next repair uses neither.
func (r *Repair) verifySum() error {
	old := r.own.salvaged
	if old == nil {
		if r.sum != r.own.index.End.Sum {
			return ErrOtherBatches
		}
		return nil
	}

	if !old.Stored.Unindexed.Summed || r.sum == old.Stored.End.Sum {
		return nil
	}
	refutedBefore := r.own.seg.refuted.Swap(true)
	if refutedBefore {
		return nil
	}
	return ErrOtherBatches
}

// Abort deletes the new files, unless Commit has installed them.
func (r *Repair) Abort() { r.out.drop() }
