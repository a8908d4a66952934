package segment

import (
	"errors"
	"io/fs"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// How old segments are deleted: the leader of the partition asks RetentionStart and proposes the
// offset, every replica calls SetStartOffset when that is committed, and RemoveBelow deletes the
// files.

// RetentionStart returns the start offset that the retention in cfg asks for at the time now. It is
// never below the present start, and never in the middle of a segment. Nothing changes. The age of
// a segment without timestamps is that of its file. A segment with records from the future stays
// until their time has passed.
//
// unsure, if not negative, is the base of a segment of which it is not known whether it is old
// enough. More segments may be deleted once CheckTimes has read its records.
func (l *Log) RetentionStart(now time.Time, cfg Config) (offset, unsure int64) {
	segs, start, end, _ := l.view()
	out := start
	var sizes []int64
	total := int64(0)
	l.mu.RLock()
	for _, s := range segs {
		sizes = append(sizes, s.size)
		if s.end > start {
			total += s.size
		}
	}
	l.mu.RUnlock()
	endOf := func(i int) int64 {
		if i+1 < len(segs) {
			return segs[i+1].base
		}
		return end
	}
	for i, s := range segs {
		if endOf(i) <= start || sizes[i] == 0 {
			continue
		}
		tooBig := cfg.RetentionBytes >= 0 && total-sizes[i] >= cfg.RetentionBytes
		old, sure := tooBig, true
		if !tooBig && cfg.RetentionAge >= 0 {
			old, sure = l.expired(s, now, cfg.RetentionAge)
			if old && !sure && timeCheckFailed(l, s) {
				old, sure = l.fileOlder(s, now, cfg.RetentionAge), true
			}
			old = old && !hidesLoss(l, s, now.UnixMilli()-cfg.RetentionAge.Milliseconds())
		}
		if !old {
			break
		}
		if !sure {
			return min(out, end), s.base
		}
		total -= sizes[i]
		out = endOf(i)
	}
	return min(out, end), -1
}

// expired reports whether a segment's records are older than age. If its time index is not exact,
// sure is false, and old says whether they may be.
func (l *Log) expired(s *segment, now time.Time, age time.Duration) (old, sure bool) {
	maxTs, unsure, err := latestTime(l, s)
	if damageOf(err) != nil {
		return l.fileOlder(s, now, age), true // otherwise damage would keep this segment, and all after it, for ever
	}
	if err != nil {
		l.logger.Warn("retention cannot read a segment's times", "file", s.log.Path(), "error", err)
		return false, true
	}
	sure = !unsure
	switch ahead := maxTs - now.UnixMilli(); {
	case !sure && (maxTs == record.NoTimestamp || ahead > 0):
		return true, false
	case maxTs == record.NoTimestamp:
		return l.fileOlder(s, now, age), sure
	case ahead > seal.PlausibleSpread:
		l.warnOfFuture(s, maxTs)
		return false, sure
	}
	return now.UnixMilli()-maxTs > age.Milliseconds(), sure
}

// hidesLoss reports whether records from the time since on may be missing behind the batches of s.
// Without a summary, a start takes a lost file's offsets for those of the file before it.
func hidesLoss(l *Log, s *segment, since int64) bool {
	l.mu.RLock()
	end, holes := s.end, l.cleaned.Holes
	noted := s.summed && s.summary.end < end // then the caller knows where the loss begins
	l.mu.RUnlock()
	return !noted && end > holes && EndsInGap(l, s.base, end, since)
}

// fileOlder reports whether a segment was last written longer ago than age. A lost file
// counts as written with the next file that exists.
func (l *Log) fileOlder(s *segment, now time.Time, age time.Duration) bool {
	info, err := l.files.fs.Stat(s.log.Path())
	segs := l.segments()
	for i := segmentAt(segs, s.base) + 1; i < len(segs) && errors.Is(err, fs.ErrNotExist); i++ {
		info, err = l.files.fs.Stat(segs[i].log.Path())
	}
	return err == nil && now.Sub(info.ModTime) > age
}

// warnOfFuture logs once why a segment and all after it are not deleted by age.
func (l *Log) warnOfFuture(s *segment, maxTs int64) {
	l.mu.Lock()
	known := s.warnedFuture
	s.warnedFuture = true
	l.mu.Unlock()
	if !known {
		l.logger.Warn("records with a timestamp in the future keep a segment, and all after it, from being deleted by age",
			"file", s.log.Path(), "timestamp", time.UnixMilli(maxTs).UTC())
	}
}

// SetStartOffset moves the first offset that may be read forward, at most to the log's end.
// RemoveBelow deletes the segments that lie entirely below it.
func (l *Log) SetStartOffset(off int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	off = min(off, l.end)
	l.trimmed = max(l.trimmed, off)
	if off <= l.start {
		return
	}
	l.start = off
	if e := l.epochs.from(off); len(e) > 0 && (len(e) != len(l.epochs) || e[0] != l.epochs[0]) {
		l.epochs, l.epochsDirty = e, true
	}
}

// RemoveBelow deletes the files of segments that lie entirely below both start and the log's start
// offset, oldest first. The caller passes a start that a restart will know, because SetStartOffset
// may move the log's start offset meanwhile. The next Flush syncs the directory. If a power cut
// undoes a deletion before that, opening the log repeats it.
func (l *Log) RemoveBelow(start int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if err := l.removeUnneeded(start); err != nil { // first, because a new segment needs space
		return l.fail(err)
	}
	if err := l.rollUnneeded(start); err != nil {
		return l.fail(err)
	}
	return l.fail(l.removeUnneeded(start))
}

// removeUnneeded deletes all segments but the last that lie entirely below the start.
func (l *Log) removeUnneeded(start int64) error {
	for {
		if l.unremoved != nil {
			if err := l.deleteSegment(l.unremoved); err != nil {
				return err
			}
			l.mu.Lock()
			l.unremoved, l.newNames = nil, true
			l.mu.Unlock()
		}
		s := l.takeUnneeded(start)
		if s == nil {
			return nil
		}
		if s.forget() {
			l.files.Reuse([]OldFile{s.log.Old()})
		}
		l.unremoved = s
	}
}

// rollUnneeded begins a new segment if everything in the active one is below the start, so that the
// old one can be deleted.
func (l *Log) rollUnneeded(start int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	active := l.activeLocked()
	unneeded := active != nil && active.size > 0 && min(start, l.start) >= l.end
	shared := unneeded && !active.ownLocked()
	wait := shared && !active.extent.Released() // under mu, because makeWay may take the file over
	l.mu.Unlock()
	if !unneeded || wait {
		return nil
	}
	if shared {
		if err := l.separate(false); err != nil {
			return err
		}
	}
	_, err := l.roll()
	return err
}

// takeUnneeded removes the first segment from the log if all of it is below the start, and returns
// it; nil if it is still needed.
func (l *Log) takeUnneeded(start int64) *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segs) < 2 || l.segs[1].base > min(start, l.start) {
		return nil
	}
	s := l.segs[0]
	l.segs = append([]*segment(nil), l.segs[1:]...)
	l.bytes -= s.size
	s.gone = true
	return s
}

// deleteSegment removes a segment's files. Files that do not exist are no error.
func (l *Log) deleteSegment(s *segment) error {
	s.forget()
	for _, ext := range segmentExts {
		if err := l.removeFile(fileName(s.base, ext)); err != nil {
			return err
		}
	}
	return nil
}
