package segment

import (
	"errors"

	"github.com/chronik-go/chronik/internal/record"
)

// CutOverlaps shortens the sealed files that end in (from, to] and go on behind their segment's
// end. It is for a log that was just opened, and a range that an earlier start found damaged.
//
// If the active file is lost or cut, the log continues in a new segment at the checkpoint's end.
// The file that the operator restores may also hold batches behind the checkpoint. The new segment
// has the committed ones, from the Raft log.
func CutOverlaps(l *Log, from, to int64) error {
	segs := l.segments()
	for i, s := range segs {
		if i+1 == len(segs) || s.end <= from || s.end > to || s.summed && s.summary.bytes == s.size {
			continue
		}
		size, err := ownBytes(s, l.CleanPoint().Holes)
		if err == nil && size < s.size {
			err = cutOverlap(l, s, size)
		}
		if err != nil && damageOf(err) == nil { // the inspection finds damage
			return err
		}
	}
	return nil
}

// ownBytes returns the position behind the batch with a sealed segment's last offset. It returns
// the segment's size if there is no such batch, or if its offset may have changed unnoticed.
func ownBytes(s *segment, holes int64) (size int64, err error) {
	size = s.size
	err = walk(&s.log, 0, s.size, s.base, holes, func(h record.Header, pos int64) (bool, error) {
		if h.LastOffset()+1 != s.end || s.base < h.BaseOffset && h.BaseOffset <= holes {
			return false, nil
		}
		size = pos + int64(h.Size())
		_, err := s.batchAt(h, pos)
		return true, err
	})
	return size, err
}

// cutOverlap cuts a sealed segment's file to size bytes, durably.
func cutOverlap(l *Log, s *segment, size int64) error {
	if err := s.log.truncateAtStart(size); err != nil {
		return err
	}
	if err := s.log.sync(); err != nil {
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
