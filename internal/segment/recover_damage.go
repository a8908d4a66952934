package segment

import (
	"cmp"
	"fmt"
	"slices"
)

// How recovery treats a batch that is not sound. That depends on whether everything there is known
// to have been on disk:
//
//   - At or above the offset durable a power cut may have torn the file. The log is cut there
//     (cut).
//   - Below it the batch is damaged. Nothing is cut: the range is noted as lost, and the log
//     continues behind it (noteLost, stepOver).

// noteDamage notes that something is missing which had been flushed. Only the first case is kept.
func (r *recovery) noteDamage(file string, off int64, reason string) {
	if r.l.damage == nil {
		r.l.damage = &DamageError{File: file, Offset: off, Reason: reason}
		r.l.logger.Error("segment log is damaged", "dir", r.l.dir, "file", file, "byte", off, "reason", reason)
	}
}

// cut ends the log in segment i at byte size, and deletes the rest, which was not known to be on
// disk.
func (r *recovery) cut(i int, size int64, why error) error {
	l := r.l
	if err := l.syncBeforeCut(); err != nil {
		return err
	}
	s := l.segs[i]
	var lostBytes int64
	for j := len(l.segs) - 1; j > i; j-- {
		lostBytes += l.segs[j].size
		if err := l.deleteSegment(l.segs[j]); err != nil {
			return err
		}
		l.newNames = true
	}
	l.segs = slices.Delete(l.segs, i+1, len(l.segs))
	n, err := s.log.Size()
	if err != nil {
		return err
	}
	lostBytes += n - size
	if r.pointState == fileUnreadable {
		r.noteDamage(l.file(pointFile), 0, fmt.Sprintf("unreadable, and %d bytes were cut", lostBytes))
	}
	l.logger.Info("segment log cut at its last sound batch", "file", s.log.Path(), "byte", size, "offset", s.end,
		"bytes", lostBytes, "reason", why)
	if err := s.log.TruncateAtStart(size); err != nil {
		return err
	}
	s.dirty, s.summed = true, s.summed && s.summary.bytes <= size
	r.finish()
	return nil
}

// noteLost notes a range whose batches are damaged or missing.
func (r *recovery) noteLost(x Lost) {
	r.noteDamage(x.File, x.Offset, fmt.Sprintf("offsets %d to %d: %s", x.From, x.To-1, x.Reason))
	r.abortedAt(x.From) // there may have been a marker
	r.l.lost = append(r.l.lost, x)
}

// joinLost sorts ranges, and joins those that touch each other.
func joinLost(all []Lost) (out []Lost) {
	slices.SortStableFunc(all, func(a, b Lost) int { return cmp.Compare(a.From, b.From) })
	for _, x := range all {
		if n := len(out); n > 0 && out[n-1].To >= x.From {
			out[n-1].To = max(out[n-1].To, x.To)
			continue
		}
		out = append(out, x)
	}
	return out
}

// stepOver notes damage at pos, where the batch at the offset next should be, and returns where the
// log continues: at the next sound batch or, if the segment has none, at its end. Then everything
// up to the next segment is missing, or up to the offset durable. The damaged bytes stay in the
// file.
func (r *recovery) stepOver(s *segment, pos, size, next int64, why error) (at, end int64, err error) {
	flushed := max(pos, r.flushedBytes(s, size))
	f := r.l.batchFile(s, flushed, r.nextBase(s)).lenient()
	if f.end < 0 {
		f.resyncLimit = r.durable // everything below was on disk, and the rest comes from the Raft log
	}
	h, at, _, ok, err := f.resume(pos, next)
	if err != nil {
		return 0, 0, err
	}
	x := Lost{From: next, To: h.BaseOffset, File: f.name, Offset: pos, Reason: why.Error()}
	if ok {
		if x.To > next { // otherwise no offset is missing, and the scrubber mends the raised one
			x.From = f.firstLost(pos, next)
		}
		r.noteLost(x)
		return at, h.BaseOffset, s.indexer.addLost(r.l, s, x)
	}
	if x.To = r.nextBase(s); x.To < 0 {
		x.To, r.seal = r.durable, true // nothing may be appended behind these bytes
	}
	if x.To > next {
		x.From = f.firstLost(pos, next)
		r.noteLost(x)
		err = s.indexer.addLost(r.l, s, x)
	} else if !r.seal {
		r.overlong = append(r.overlong, s)
	}
	if x.To < r.durable { // the log can't end in the rest of this file
		return size, x.To, err
	}
	return flushed, x.To, err
}

// flushedBytes returns how many of a segment's size bytes may hold batches below the offset
// durable. Behind the recovery point a torn batch may have lost only its offset, and a reused file
// may have another log's records (flushWork.syncPoint).
func (r *recovery) flushedBytes(s *segment, size int64) int64 {
	if r.hasPoint() && r.point.base == s.base && r.point.offset >= r.durable {
		return min(size, r.point.pos)
	}
	return size
}

// mendFlushed mends a changed offset in the segment that the recovery point p names, if that may
// have gaps. A higher offset would pass for a gap, and the sound batches behind it for damaged or
// torn ones. The damage was found at pos, behind the batch at last. last is -1 if no batch was
// read, or if that batch lies behind the checkpoint.
//
// refuted says that no offset in the flushed part can be believed: more has changed, or two batches
// overlap and no sum tells which of them is right.
func mendFlushed(s *segment, l *Log, p recoveryPoint, last, pos int64) (refuted bool, err error) {
	if s.base >= l.cleaned.Holes {
		return false, nil
	}
	found, drift, err := mendByPoint(s, l, p)
	if err != nil || found != mendUnsure || drift != 0 || last < 0 {
		return drift != 0, err
	}
	if refuted, err = overlaps(s, last, pos, p.offset); damageOf(err) != nil {
		return false, nil
	}
	return refuted, err
}

// mendByPoint is mendOrDrift for the segment that p names. Without a summary, p has the sum.
func mendByPoint(s *segment, l *Log, p recoveryPoint) (found mended, drift uint64, err error) {
	size, end, indexer := s.size, s.end, s.indexer
	if !s.summed || s.summary.batches < 0 {
		s.size, s.end, s.indexer.bytes, s.indexer.tally = p.pos, p.offset, p.pos, p.tally
	}
	found, drift, err = mendOrDrift(l, s)
	s.size, s.end, s.indexer = size, end, indexer
	return found, drift, err
}

// mendBySummary mends a changed offset in a segment with gaps before it is read. If its summary
// does not count (checkSummaries), because the recovery point or a later file is lost, this is the
// last use of its sum. A sum that no single field explains proves nothing: it may be stale.
// The file may have grown: the sum covers only its first bytes.
func (r *recovery) mendBySummary(s *segment) error {
	x, ok := r.summaries.of(s.base)
	if !ok || x.bytes > s.size || s.base >= min(r.l.cleaned.Holes, r.durable) {
		return nil
	}
	if x.bytes < s.size && x.batches > 0 { // in a restored file the sum may cover the last bytes
		restored, err := untrimmed(r.l.batchFile(s, s.size, x.end).lenient(), x, r.logStart)
		if restored || err != nil && damageOf(err) == nil {
			return err
		}
	}
	was, summed, size, end, known := s.summary, s.summed, s.size, s.end, r.l.epochs
	if r.epochState == fileExtended { // the known epochs end at the recovery point
		r.l.epochs = r.allEpochs
	}
	s.summary, s.summed, s.size, s.end = x, true, x.bytes, x.end
	_, _, err := mendOrDrift(r.l, s)
	s.summary, s.summed, s.size, s.end, r.l.epochs = was, summed, size, end, known
	return err
}

// overlaps reports whether the batch at last has offsets of the one at pos, which lies below the
// offset end. The first batch must be sound: otherwise its length or its number of offsets may be
// the changed field, and the error is a *DamageError.
func overlaps(s *segment, last, pos, end int64) (bool, error) {
	h, err := headerAt(&s.log, last)
	if err == nil {
		_, err = s.batchAt(h, last)
	}
	next := h.LastOffset() + 1
	if err != nil || next >= end {
		return err == nil, err
	}
	h, err = headerAt(&s.log, pos)
	return err == nil && h.BaseOffset < next, err
}

// readAgain reads a segment from its first byte, CRCs included, after the headers in its trusted
// part turned out to be damaged.
func (r *recovery) readAgain(s *segment, fileSize int64) (bad, err error) {
	s.restartIndex()
	if err := r.dropIndex(s); err != nil {
		return nil, err
	}
	return r.check(s, 0, fileSize, s.base)
}

// nextBase returns the base of the segment after s, -1 for the last.
func (r *recovery) nextBase(s *segment) int64 {
	segs := r.l.segs
	for i := range segs {
		if segs[i] == s && i+1 < len(segs) {
			return segs[i+1].base
		}
	}
	return -1
}

// raisedToEnd reports whether the offsets of a segment with gaps have reached end, where its
// flushed batches end, although an earlier batch follows at pos. An offset has changed then, and
// the rest of the file is no torn tail. The scrubber mends that with the summary. It is damage if
// there is none, or if the log ends in this segment. The segment that holds the recovery point is
// left to mendFlushed unless it is sealed.
func (r *recovery) raisedToEnd(s *segment, pos, next int64) (end int64, raised bool, err error) {
	end = r.nextBase(s)
	holdsPoint := r.hasPoint() && r.point.base == s.base && r.point.pos <= s.size
	last := (end < 0 || end > r.durable) && !holdsPoint
	if last {
		end = r.durable
	}
	if s.base >= min(r.l.cleaned.Holes, end) || end > min(next, r.durable) {
		return 0, false, nil
	}
	raised, err = ownBatchAt(r.l, s, pos, r.flushedBytes(s, s.size), end)
	if !raised {
		return 0, false, err
	}
	x := Lost{From: s.base, To: end, File: s.log.Path(), Reason: headerChanged}
	if last || !s.summed || s.summary.batches < 0 {
		r.noteLost(x)
		r.seal = r.seal || last
	}
	return end, true, s.indexer.addLost(r.l, s, x)
}

// flushedBehind reports whether the segment after s begins below the offset durable.
func (r *recovery) flushedBehind(s *segment) bool {
	base := r.nextBase(s)
	return 0 <= base && base < r.durable
}

// noteShort notes that the offsets of lost are missing behind the batches of s. If s is whole, a
// gap at its end is no part of the loss. Its next summary must not describe the remaining batches
// as the whole segment: that would refute a restored file.
func (r *recovery) noteShort(s *segment, lost Lost) {
	x, ok := r.summaries.of(s.base)
	if ok && x.bytes == s.size && x.tally == s.indexer.tally && mayFollow(x.end, lost.From, r.l.cleaned.Holes) {
		if lost.From = x.end; lost.From >= lost.To {
			return
		}
	}
	r.noteLost(lost)
	if !s.summed {
		s.indexer.bytes, s.wholeSize = -1, s.size+1
	}
	if r.hasPoint() && r.point.base == s.base {
		s.wholeSize = max(s.wholeSize, r.point.pos)
	}
}

// noteHiddenCut ends the log at the offset durable if a raised offset hides the cut of the last
// file. The files behind it are lost, so checkSummaries has taken it for the active one.
func (r *recovery) noteHiddenCut() {
	l, s := r.l, r.l.activeLocked()
	if s == nil {
		return
	}
	x, ok := r.summaries.of(s.base)
	if ok && x.end <= r.durable && x.hidesCut(s.size, l.end, l.cleaned.Holes) {
		s.end, l.end, l.flushed, r.seal = r.durable, r.durable, min(l.flushed, r.durable), true
		r.noteShort(s, Lost{From: s.base, To: r.durable, File: s.log.Path(), Reason: missingAtEnd})
	}
}

// reachDurable makes the log continue at the offset durable, if the batches found end below it.
func (r *recovery) reachDurable() error {
	l := r.l
	r.noteHiddenCut()
	// The last file was sealed if the recovery point names a lost file behind it, or if cut has
	// left it a summary. It must not outgrow that summary, which may have its only sum.
	if s := l.activeLocked(); s != nil && l.end == r.durable {
		sealed := s.summed || r.hasPoint() && r.point.base == l.end
		r.seal = r.seal || sealed && s.base < l.end
		s.summed = false // an empty file stays active, and restoreSummary covers the others
	}
	if l.end >= r.durable && !r.seal {
		return nil
	}
	if l.end < r.durable {
		x := Lost{From: l.end, To: r.durable, File: l.file(fileName(l.end, logExt)), Reason: "missing; it had been flushed"}
		if active := l.activeLocked(); active != nil {
			x.File, x.Offset = active.log.Path(), active.size
			active.end = r.durable
			r.noteShort(active, x)
		} else {
			r.noteLost(x)
		}
	}
	l.end, l.pointCurrent = max(l.end, r.durable), false
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	last := l.activeLocked()
	if _, err := l.roll(); err != nil || last == nil {
		return err
	}
	return r.restoreSummary(last)
}

// restoreSummary gives a segment that reachDurable has sealed again its earlier summary, which
// checkSummaries has skipped. A new one would lack the sum if the file is damaged. keepSummaries
// covers a file that was cut.
func (r *recovery) restoreSummary(s *segment) (err error) {
	x, ok := r.summaries.of(s.base)
	if ok && x.batches >= 0 && x.bytes <= s.size && x.end <= s.end && s.end == r.durable {
		s.summary = x
		s.summed, err = r.checkSummary(s, x, s.end)
	}
	return err
}
