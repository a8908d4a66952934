package segment

import (
	"errors"

	"github.com/chronik-go/chronik/internal/record"
)

// AdoptRestored prepares the sealed files that the operator may have restored: those that are
// longer than their summary says, and those without an exact one in a range that an earlier start
// found damaged. It is for a log that was just opened.
//
// If the active file is lost or damaged, the log continues in a new segment at the checkpoint's
// end. The restored file may also hold batches behind the checkpoint, and a torn tail. Both are cut
// off here. The new segment has the committed batches, from the Raft log.
func AdoptRestored(l *Log, damaged func(from, to int64) bool) error {
	segs := l.segments()
	for i, s := range segs[:max(len(segs)-1, 0)] {
		longer := s.outgrown || s.summed && s.size > s.summary.bytes
		exact := s.summed && s.summary.batches >= 0
		if !longer && (exact || !damaged(s.base, segs[i+1].end)) { // the next file may be restored later
			continue
		}
		if err := adopt(l, s); err != nil {
			return err
		}
	}
	return nil
}

// noteOverlap lowers a summary without a sum to the size at which the segment's offsets end, so
// that the next start adopts the file. It reports whether the segment has such a summary.
func noteOverlap(l *Log, s *segment, size int64) bool {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.gone || !s.summed || s.summary.batches >= 0 || s.summary.bytes > s.size {
		return false
	}
	if size < s.summary.bytes {
		s.summary.bytes, l.summaries = size, staleSummaries
	}
	return true
}

// adopt cuts a sealed segment's file behind its last offset, unless the rest may hold the only copy
// of a batch. A start cuts sealed files nowhere else.
func adopt(l *Log, s *segment) error {
	size, err := ownBytes(l, s)
	if err == nil && (!s.summed || s.size > s.summary.bytes) {
		err = forgetAborts(l, s)
	}
	if err == nil && size < s.size {
		s.indexer.bytes = -1 // a summary must not count the batches behind size
		if err = heldElsewhere(l, s, size); err == nil {
			err = cutOverlap(l, s, size)
		}
	} else if err == nil && s.outgrown {
		err = l.reindex(s, errors.New("the file was restored"))
	}
	if x := s.summary; err == nil && x.batches < 0 && x.bytes < s.size && x.end == s.end {
		l.mu.Lock()
		s.summed = false // the entry has only a lower bound, and the next flush writes the size
		l.mu.Unlock()
	}
	if damageOf(err) != nil {
		return nil // the inspection finds it
	}
	return err
}

// ownBytes returns the position behind the batch with a sealed segment's last offset, or the
// segment's size if there is none. Among gaps that offset may have changed unnoticed, so there the
// next batch must not contradict it.
func ownBytes(l *Log, s *segment) (size int64, err error) {
	size, holes := s.size, l.CleanPoint().Holes
	err = walk(&s.log, 0, s.size, s.base, holes, func(h record.Header, pos int64) (bool, error) {
		behind := pos + int64(h.Size())
		if h.LastOffset()+1 != s.end || behind == s.size {
			return false, nil
		}
		if s.base < h.BaseOffset && h.BaseOffset <= holes && !endsExtent(&s.log, behind) {
			next, err := headerAt(&s.log, behind)
			follows := err == nil
			if damageOf(err) != nil {
				next, _, follows, err = soundFrom(l, s, behind)
			}
			if err != nil || follows && next.BaseOffset < s.end {
				return true, err
			}
		}
		size = behind
		_, err := s.batchAt(h, pos)
		return true, err
	})
	return size, err
}

// heldElsewhere returns a *DamageError unless the log has the offsets of all sound batches that s
// has from the byte pos on. If the next file is damaged or a stray one, s may have their only copy.
// That can't be if the segment was sealed and counted with pos bytes.
func heldElsewhere(l *Log, s *segment, pos int64) error {
	if s.summed && s.summary.batches >= 0 && s.summary.bytes == pos {
		return nil
	}
	for {
		h, at, ok, err := soundFrom(l, s, pos)
		if err != nil || !ok {
			return err
		}
		if pos = at + int64(h.Size()); h.BaseOffset >= l.EndOffset() {
			continue // behind the checkpoint
		}
		b, err := l.ReadRetained(h.BaseOffset, l.EndOffset(), 1, nil)
		if err != nil {
			return err
		}
		if held, bad := record.ParseHeader(b); bad != nil || held.BaseOffset > h.BaseOffset {
			return &DamageError{File: s.log.Path(), Offset: at, Reason: "the next file lacks this batch"}
		}
	}
}

// soundFrom returns the first sound batch of a segment's file from the byte pos on, and its
// position.
func soundFrom(l *Log, s *segment, pos int64) (h record.Header, at int64, ok bool, err error) {
	f := l.batchFile(s, s.size, -1).lenient()
	if h, _, _, err = f.batch(pos, -1, nil); damageOf(err) == nil {
		return h, pos, err == nil, err
	}
	h, at, _, ok, err = f.resync(pos, s.base, nil)
	return h, at, ok, err
}

// ownBatchAt reports whether a sound batch below the offset end begins at pos. Behind a batch that
// reaches end, it shows that an offset has changed.
func ownBatchAt(l *Log, s *segment, pos, size, end int64) (bool, error) {
	_, _, _, err := l.batchFile(s, size, end).lenient().batch(pos, -1, nil)
	if damageOf(err) != nil {
		return false, nil
	}
	return err == nil, err
}

// cutOverlap cuts a sealed segment's file to size bytes, durably.
func cutOverlap(l *Log, s *segment, size int64) error {
	if err := s.log.TruncateAtStart(size); err != nil {
		return err
	}
	if err := s.log.Sync(); err != nil {
		return err
	}
	l.mu.Lock()
	l.bytes -= s.size - size
	s.size, s.txns.unread = size, min(s.txns.unread, size)
	s.summed = s.summed && s.summary.bytes <= size
	l.mu.Unlock()
	l.cursors.clear()
	s.checked.forget()
	return l.reindex(s, errors.New("the file reached into the next segment, and was cut"))
}
