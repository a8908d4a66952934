package segment

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/probe"
	"github.com/chronik-go/chronik/internal/record"
)

var (
	probeTail  = probe.New("a restart cut off records behind the last checkpoint")
	probeStale = probe.New("a restart cut off records that the recovery point had called durable")
)

// CutTail removes all batches from offset on, which must not lie within a batch. It is for a log
// that was just opened, and offset is the end of the partition's last checkpoint. Batches behind it
// may never have been committed. The committed ones come again from the Raft log or the leader.
//
// Usually the cut is not synced. If a power cut undoes a removal, the next start repeats it: no
// checkpoint goes beyond offset before a flush has made the new content durable. Only a recovery
// point beyond offset must be replaced first, also if no batch is to be removed.
//
// Damage in the part that stays is no obstacle: it is found when it is read, like any other.
//
// Every error is final, also a full disk, because Close must not flush half a cut.
func (l *Log) CutTail(offset int64) error {
	err := cutTail(l, offset)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = cmp.Or(l.failed, err)
	return err
}

func cutTail(l *Log, offset int64) error {
	drift, countable, err := mendBeforeCut(l, offset)
	if err != nil {
		return err
	}
	s, pos, ok, err := l.cutAt(offset)
	if err != nil {
		return err
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	stale := pointAhead(l)
	if !ok {
		if stale {
			err = l.flush(true) // the first one syncs the point
		}
		return l.fail(err)
	}
	probeTail.Reached()
	spared, err := cutLaterSummaries(l, s, offset)
	if err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	i := slices.Index(l.segs, s)
	rest := l.segs[i+1:]
	l.bytes -= s.size - pos
	for _, r := range rest {
		l.bytes -= r.size
	}
	l.segs = l.segs[: i+1 : i+1]
	s.size, s.end, s.dirty = pos, offset, true
	s.indexer.bytes = -1 // the tally includes the removed batches
	stale = stale || l.flushed > offset
	l.end, l.flushed = offset, min(l.flushed, offset)
	txns := s.txns.file
	if s.txns = (txnIndex{since: offset, unread: pos}); l.abortsFrom >= offset {
		l.abortsFrom = -1
	}
	l.epochs, l.epochsDirty = l.epochs.below(offset), true
	l.newNames, l.pointCurrent = true, false
	l.mu.Unlock()
	for _, r := range rest {
		defer r.forget() // after an error, Close would miss them
	}
	l.cursors.clear()
	s.checked.forget()
	if txns != nil {
		txns.Forget()
		if err := l.removeFile(txns.Name()); err != nil {
			return l.fail(err)
		}
	}
	follows, err := l.resumeAt(s, offset)
	if err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	s.indexer.sum += drift
	if !countable {
		s.indexer.bytes = -1
	}
	if x := s.summary; s.summed && x.batches >= 0 && x.bytes == pos && x.end == offset {
		s.indexer.bytes, s.indexer.tally = pos, x.tally // a power cut has undone the same cut
	}
	l.mu.Unlock()
	if stale {
		probeStale.Reached()
		if err := l.flush(true); err != nil {
			return l.fail(err)
		}
	}
	// A log that was never flushed is emptied by every start, whichever names a power cut leaves.
	if offset > 0 || l.pointExists {
		if err := l.syncBeforeCut(); err != nil {
			return l.fail(err)
		}
	}
	if spared {
		if err := l.forgetSummaries(s.base); err != nil {
			return l.fail(err)
		}
	}
	// No recovery point may name the next segment before a flush has made the new length durable: a
	// restart would not cut this one again.
	if follows { // the name of the new segment tells a restart where the log ends, and must exist before anything is removed
		if _, err := l.create(offset); err != nil {
			return l.fail(err)
		}
		if err := syncDir(l.files.fs, l.dir); err != nil {
			return l.fail(err)
		}
	}
	if err := s.log.TruncateAtStart(pos); err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	s.dirty, l.newNames = true, true // the flush above does not cover the removals below
	l.mu.Unlock()
	for j := len(rest) - 1; j >= 0; j-- {
		if err := l.deleteSegment(rest[j]); err != nil {
			return l.fail(err)
		}
	}
	l.logger.Info("removed the data behind the last checkpoint", "dir", filepath.Base(l.dir), "from", offset)
	return l.fail(noteForgotten(l))
}

// noteForgotten has the next flush rewrite summaryFile, if a full disk has left entries of removed
// batches in it (forgetSummaries). A rewrite within the cut would drop the spared entry. The caller
// holds flushMu.
func noteForgotten(l *Log) error {
	all, err := readSummaries(l.files.fs, l.file(summaryFile))
	forgotten := len(all.list) > 0 && all.list[len(all.list)-1].end == math.MaxInt64
	if forgotten && all.entries > len(all.encode())/summarySize {
		l.summaries = staleSummaries
	}
	return err
}

// cutLaterSummaries is cutSummaries, but spares the entry of s on the disk. That is its only sum
// until the recovery point names s. The caller holds flushMu.
func cutLaterSummaries(l *Log, s *segment, offset int64) (spared bool, err error) {
	x := s.summary
	exact := s.summed && x.batches >= 0 && x.bytes == s.size && s.size >= s.wholeSize
	if !exact || x.end <= offset || s.base >= offset {
		return false, l.cutSummaries(s, offset)
	}
	err = l.forgetSummaries(x.end)
	l.mu.Lock()
	defer l.mu.Unlock()
	s.summed = false
	return true, err
}

// pointAhead reports whether the recovery point lies behind the log's end, because Open has cut off
// damage behind the checkpoint. Once other batches have taken that place, a start would believe the
// point again. The caller holds flushMu.
func pointAhead(l *Log) bool {
	p, ok := decodePoint(l.pointData)
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.activeLocked()
	return ok && (p.offset > l.end || s != nil && p.base == s.base && p.pos > s.size)
}

// mendBeforeCut mends a changed offset in a segment with gaps that is about to be cut. The cut
// replaces the segment's sum by one that is read from the disk, and that would count the offset as
// right. If more has changed, drift is the difference between the two sums. The new sum must keep
// this difference, which is the only proof of the damage.
//
// Other damage shows without a sum. Then the segment is not countable, because a sum of its damaged
// or remaining batches would refute a restored file. The scrubber counts it once it is sound.
func mendBeforeCut(l *Log, offset int64) (drift uint64, countable bool, err error) {
	segs, _, end, holes := l.view()
	if offset >= end || len(segs) == 0 {
		return 0, true, nil
	}
	s := segs[segmentAt(segs, offset)]
	if s.base >= offset {
		return 0, true, nil
	}
	lost := slices.ContainsFunc(l.Lost(), func(x Lost) bool { return x.From < offset && s.base < x.To })
	l.mu.RLock()
	want, size := s.knownLocked(), s.size
	l.mu.RUnlock()
	if want.batches < 0 { // nothing tells whether a header has changed
		return 0, false, nil
	}
	if s.base < holes {
		found, drift, err := mendOrDrift(l, s)
		return drift, drift != 0 || !lost && found != mendUnsure, err
	}
	read, err := countHeaders(s, size)
	if damageOf(err) != nil {
		err = nil
	}
	return 0, !lost && read == want, err
}

// mendOrDrift is mend. If more than one field has changed, drift is the expected sum less the sum
// of the headers on the disk. It is 0 if one of the two is not known.
func mendOrDrift(l *Log, s *segment) (found mended, drift uint64, err error) {
	found, err = l.mend(s)
	if err == nil && found == mendUnsure {
		l.mu.RLock()
		want, size := s.knownLocked(), s.size
		l.mu.RUnlock()
		var read tally
		if read, err = countHeaders(s, size); want.batches >= 0 && read.batches >= 0 {
			drift = want.sum - read.sum
		}
	}
	if damageOf(err) != nil {
		err = nil
	}
	return found, drift, err
}

// syncBeforeCut makes the names and the recovery point durable before a start removes batches. Both
// tell a later start where the log ends, and a killed process may have changed them without a sync.
func (f *flushState) syncBeforeCut() error {
	if err := syncDir(f.point.FS(), filepath.Dir(f.point.Path())); err != nil || !f.pointExists {
		return err
	}
	return f.syncPoint()
}

// cutAt returns the segment and the position at which CutTail cuts. ok is false if the log has
// nothing from offset on.
func (l *Log) cutAt(offset int64) (s *segment, pos int64, ok bool, err error) {
	if offset >= l.EndOffset() {
		return nil, 0, false, nil
	}
	at, ok, err := l.find(offset, math.MaxInt64, true)
	if err != nil && damageOf(err) == nil {
		return nil, 0, false, err
	}
	l.mu.RLock()
	s = l.segs[segmentAt(l.segs, offset)]
	l.mu.RUnlock()
	switch {
	case s.base == offset:
		return s, 0, true, nil
	case err == nil && (!ok || at.s != s): // the tail begins behind a gap
		return s, s.size, true, nil
	}
	if err == nil {
		var h record.Header
		if h, err = headerAt(&at.s.log, at.pos); err == nil && h.BaseOffset >= offset {
			return at.s, at.pos, true, nil
		}
	}
	if err != nil && damageOf(err) == nil {
		return nil, 0, false, err
	}
	// Something is damaged before offset, or there. Unless sound batches lead up to offset, the
	// bytes in front of the first sound batch from offset on stay.
	l.mu.RLock()
	s = l.segs[segmentAt(l.segs, offset)]
	l.mu.RUnlock()
	pos, err = cutBehindDamage(l, s, offset)
	return s, pos, err == nil, err
}

// cutBehindDamage is cutAt for a damaged segment. Unreadable pages that stay may hold batches from
// offset on, and be readable later. So it notes the first damage as lost: the repair, or
// AdoptRestored at the next start, then removes those batches.
func cutBehindDamage(l *Log, s *segment, offset int64) (pos int64, err error) {
	f := l.batchFile(s, s.size, -1)
	disk := &refusals{r: f.r}
	f.r = aroundBadPages{disk}
	var buf []byte
	var lost Lost
	for next, whole := s.base, true; pos < s.size && (!whole || next != offset); {
		h, at, grown, sound, err := f.next(pos, next, buf)
		if err != nil || sound && h.BaseOffset == offset {
			return at, err
		}
		if !sound {
			at, h.BaseOffset = s.size, offset
		}
		if whole && at > pos {
			whole, lost = false, Lost{From: next, To: min(h.BaseOffset, offset), File: f.name, Offset: pos, Reason: unreadablePage}
		}
		if pos = at; h.BaseOffset >= offset {
			break
		}
		next, pos, buf = h.LastOffset()+1, at+int64(h.Size()), grown
	}
	if disk.seen && lost.From < lost.To {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.lost = joinLost(append(l.lost, lost))
	}
	return pos, nil
}

// resumeAt indexes s, which was cut at offset. follows says that appends need a new segment: s is
// damaged, or ends below offset, or compaction may have left a gap before offset. Then only the new
// segment's name tells a restart where the log ends. A segment that keeps its summary must not grow
// either. The caller holds flushMu and appendMu.
func (l *Log) resumeAt(s *segment, offset int64) (follows bool, err error) {
	checkFrom := lastTimeEntry(s, offset)
	x, size, err := l.indexed(s, false, checkFrom)
	if err == nil && !sameTimes(s, x.times, checkFrom) { // the time in an earlier header may have changed
		x, size, err = l.indexed(s, false, s.base)
	}
	if err == nil {
		x.bytes = size                                       // mendBeforeCut decides whether the tally counts
		summed := s.summed || l.kept.overlap(s.base, offset) // the cut is at a lost file
		if follows = x.end < offset || s.base < offset && (summed || offset <= l.CleanPoint().Holes); follows {
			x.addTime()  // s is sealed
			x.since = -1 // a start that finds no new segment must read where s ends
		}
		// A small active segment has no index files yet, and gets none here. They would cost two
		// syncs for each of thousands of partitions.
		return follows, l.setIndexHeld(s, x, size, follows || s.hasIndex)
	}
	if damageOf(err) == nil {
		return false, err
	}
	l.logger.Warn("a segment is damaged", "file", s.log.Path(), "error", err)
	for _, f := range []*indexFile{&s.index, &s.times} { // they are built again once the segment is mended
		f.Forget()
		if err := l.removeFile(filepath.Base(f.Path())); err != nil {
			return false, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.index.indexExtent, s.times.indexExtent = indexExtent{}, indexExtent{}
	s.newIndexSlots(l)
	s.loaded, s.hasIndex, s.indexer.since = false, false, -1
	return true, nil
}

// lastTimeEntry returns the last offset below end that the time index of s names, or the base of s.
// No earlier batch has the largest timestamp, so a start need not read their records. The caller
// holds flushMu and appendMu.
func lastTimeEntry(s *segment, end int64) int64 {
	offset := func(e timeEntry) int64 { return s.base + int64(e.rel) }
	for _, e := range slices.Backward(s.indexer.times) {
		if offset(e) < end {
			return offset(e)
		}
	}
	var b [timeEntrySize]byte
	found, err := s.times.search(b[:], func(b []byte) bool { return offset(decodeTimeEntry(b)) >= end })
	if err != nil || !found {
		return s.base
	}
	return offset(decodeTimeEntry(b[:]))
}

// sameTimes reports whether the time index of s agrees with entries below the offset end. The
// caller holds flushMu and appendMu.
func sameTimes(s *segment, entries []timeEntry, end int64) bool {
	b := make([]byte, min(s.times.size, s.size)) // entries are smaller than batches
	if len(b) > 0 && s.times.ReadFull(b, 0) != nil {
		return false
	}
	var old []timeEntry
	for ; len(b) >= timeEntrySize; b = b[timeEntrySize:] {
		old = append(old, decodeTimeEntry(b))
	}
	later := func(e timeEntry) bool { return s.base+int64(e.rel) >= end }
	return slices.Equal(slices.DeleteFunc(append(old, s.indexer.times...), later), slices.DeleteFunc(slices.Clone(entries), later))
}
