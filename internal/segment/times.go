package segment

import (
	"errors"
	"math"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// maxRecordsBytes is how much of a batch is decompressed at most to find a timestamp.
const maxRecordsBytes = record.MaxInflated

// errFound ends a walk over records.
var errFound = errors.New("found")

// OffsetForTimestamp returns the first record in [start offset, limit) whose timestamp is ts or
// later (ms since 1970), with its timestamp and its leader epoch; (-1, -1, -1) if there is none. It
// decompresses only the batch that holds the record, and batches whose headers can't be believed.
// If the records of a batch can't be read, the timestamp in its header counts.
//
// Errors are *UnsureError, *DamageError, *IOError and ErrClosed.
func (l *Log) OffsetForTimestamp(ts int64, limit int64) (offset, timestamp int64, epoch int32, err error) {
	offset, timestamp, epoch = -1, -1, -1
	err = l.retryReplaced(func() error {
		segs, start, end, holes := l.view()
		limit := min(limit, end)
		for i, s := range segs {
			if s.base >= limit {
				break
			}
			maxTs, unsure, err := latestTime(l, s)
			if err != nil {
				return err
			}
			below := i+1 < len(segs) && segs[i+1].base <= start // the segment is about to be deleted
			if !below && unsure && (maxTs >= ts || !l.writtenBefore(s, ts)) {
				return &UnsureError{Base: s.base}
			}
			if maxTs < ts || maxTs == record.NoTimestamp {
				continue
			}
			if offset, timestamp, epoch, err = l.firstSince(s, ts, start, limit, holes); err != nil || offset >= 0 {
				return err
			}
		}
		return nil
	})
	return offset, timestamp, epoch, err
}

// firstSince is OffsetForTimestamp for one segment.
func (l *Log) firstSince(s *segment, ts, start, limit, holes int64) (offset, timestamp int64, epoch int32, err error) {
	offset, timestamp, epoch = -1, -1, -1
	_, size, err := l.segmentTimes(s)
	if err != nil {
		return offset, timestamp, epoch, err
	}
	// Not the entry for ts itself: a changed offset in it may name a later batch of that time.
	from, err := l.floorTimePos(s, max(ts, 0)-1)
	if err != nil {
		return offset, timestamp, epoch, err
	}
	err = walkSound(l, s, from, size, start, limit, holes, func(h record.Header, pos int64) (bool, error) {
		if h.Count == 0 || h.MaxTimestamp < ts && seal.Believable(h, l.times.uncheckedBelow.Load()) {
			return false, nil
		}
		off, t, err := l.firstRecord(s, h, pos, func(off, t int64) bool { return t >= ts && off >= start && off < limit })
		if off >= 0 {
			offset, timestamp, epoch = off, t, h.LeaderEpoch
		}
		return off >= 0, err
	})
	return offset, timestamp, epoch, err
}

// MaxTimestamp returns the largest timestamp of the records in [start offset, limit), with the
// offset of the first record that has it; (-1, -1) if there are none. It returns the same errors as
// OffsetForTimestamp.
func (l *Log) MaxTimestamp(limit int64) (offset, timestamp int64, err error) {
	offset, timestamp = -1, -1
	err = l.retryReplaced(func() error {
		best, start, err := l.newestBatch(limit)
		if err != nil || best.s == nil {
			return err
		}
		offset, timestamp, err = newestRecord(l, best.s, best.h, best.pos, start)
		return err
	})
	return offset, timestamp, err
}

// newestRecord returns the first record with the largest timestamp among those of a batch at or
// above start; (-1, -1) if there is none.
func newestRecord(l *Log, s *segment, h record.Header, pos, start int64) (offset, ts int64, err error) {
	offset, ts = -1, record.NoTimestamp
	_, _, err = l.firstRecord(s, h, pos, func(off, t int64) bool {
		if off >= start && t > ts {
			offset, ts = off, t
		}
		return false
	})
	return offset, ts, err
}

// newestBatch finds the newest among all batches in [start, limit), where start is the log's start.
func (l *Log) newestBatch(limit int64) (best newest, start int64, err error) {
	segs, start, end, holes := l.view()
	limit = min(limit, end)
	best = newest{ts: record.NoTimestamp}
	for i := len(segs) - 1; i >= 0 && start < limit; i-- { // the newest first, so that most others can be skipped
		s, next := segs[i], end
		if i+1 < len(segs) {
			next = segs[i+1].base
		}
		if s.base >= limit || next <= start {
			continue
		}
		maxTs, unsure, err := latestTime(l, s)
		if err != nil {
			return best, start, err
		}
		if unsure && (maxTs >= best.ts || !l.writtenBefore(s, best.ts)) {
			return best, start, &UnsureError{Base: s.base}
		}
		if maxTs < best.ts || maxTs == record.NoTimestamp {
			continue
		}
		found, err := l.newestIn(s, start, limit, holes)
		if err != nil {
			return best, start, err
		}
		if found.s != nil && found.ts >= best.ts {
			best = found
		}
	}
	return best, start, nil
}

// newest is the first batch with the largest timestamp of a range.
type newest struct {
	s   *segment
	h   record.Header
	pos int64
	ts  int64
}

// newestIn finds the newest among a segment's batches in [start, limit).
func (l *Log) newestIn(s *segment, start, limit, holes int64) (best newest, err error) {
	maxTs, size, err := l.segmentTimes(s)
	if err != nil {
		return best, err
	}
	// The end is read after maxTs, which may belong to a batch that was appended meanwhile.
	l.mu.RLock()
	whole := s.base >= start && s.end <= limit
	l.mu.RUnlock()
	best.ts = record.NoTimestamp
	pos := int64(0)
	if whole {
		if pos, err = l.floorTimePos(s, maxTs); err != nil {
			return best, err
		}
	}
	visit := func(h record.Header, pos int64) (bool, error) {
		if h.LastOffset() >= limit {
			return true, nil
		}
		if h.Count == 0 {
			return false, nil
		}
		latest, err := l.times.maxTsAt(s, h, pos)
		if err == nil && h.BaseOffset < start { // the record with that time may be deleted
			_, latest, err = newestRecord(l, s, h, pos, start)
		}
		if err == nil && latest > best.ts {
			best = newest{s: s, h: h, pos: pos, ts: latest}
		}
		return whole && best.ts == maxTs, err
	}
	err = walkSound(l, s, pos, size, start, limit, holes, visit)
	if err == nil && pos > 0 && best.ts < maxTs { // compaction has emptied the batch with that time
		best = newest{ts: record.NoTimestamp}
		err = walkSound(l, s, 0, size, start, limit, holes, visit)
	}
	return best, err
}

// retryReplaced repeats a lookup if a file was deleted or replaced meanwhile.
func (l *Log) retryReplaced(f func() error) error {
	for try := 0; ; try++ {
		if err := l.usable(); errors.Is(err, ErrClosed) {
			return err
		}
		err := f()
		if err == nil || !errors.Is(err, errNotExist) || lastTry(try, err) {
			return err
		}
	}
}

// segmentTimes returns the largest timestamp of a segment (NoTimestamp if there is none) and its
// size.
func (l *Log) segmentTimes(s *segment) (maxTs, size int64, err error) {
	if err := l.ensureIndex(s); err != nil {
		return 0, 0, err
	}
	if err := confirmMaxTs(l, s); err != nil {
		return 0, 0, err
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return s.indexer.maxTs, s.size, nil
}

// floorTimePos returns a position before which no batch has a timestamp of ts or above. If the
// index does not agree with the log, it is rebuilt, once.
func (l *Log) floorTimePos(s *segment, ts int64) (int64, error) {
	for rebuilt := false; ; rebuilt = true {
		pos, err := l.floorTimeOnce(s, ts)
		if err == nil || rebuilt || damageOf(err) == nil {
			return pos, err
		}
		if err := l.reindex(s, err); err != nil {
			return 0, err
		}
	}
}

// floorTimeOnce is floorTimePos without rebuilding the index.
func (l *Log) floorTimeOnce(s *segment, ts int64) (int64, error) {
	l.mu.RLock()
	e, ok := floorTime(s.indexer.times, ts)
	times, size := s.times, s.size
	l.mu.RUnlock()
	if !ok {
		var b [timeEntrySize]byte
		found, err := times.search(b[:], func(b []byte) bool { return decodeTimeEntry(b).ts > ts })
		if err != nil || !found {
			return 0, shortRead(times.slot, times.size, err)
		}
		e = decodeTimeEntry(b[:])
	}
	off := s.base + int64(e.rel)
	pos, ends, err := l.floorPos(s, off)
	if err != nil {
		return 0, err
	}
	// Check the entry: from there on, a batch must end exactly at its offset and have its
	// timestamp.
	exact := false
	first := pos
	err = walk(&s.log, first, size, -1, math.MaxInt64, func(h record.Header, p int64) (bool, error) {
		if p == first && ends >= 0 && h.LastOffset() != ends {
			return true, indexMismatch(s, p, h.LastOffset(), ends)
		}
		pos = p
		if exact = h.LastOffset() == off && h.MaxTimestamp == e.ts; exact || h.LastOffset() != off {
			return h.LastOffset() >= off, nil
		}
		latest, err := l.times.maxTsAt(s, h, p)
		exact = latest == e.ts
		return true, err
	})
	if err == nil && !exact {
		err = &DamageError{File: times.Path(), Reason: "time index does not match the log"}
	}
	return pos, err
}

// firstRecord returns the first record of a batch that want accepts, or -1. If the records can't be
// read to the end, want is asked about the first one that can't be, with the header's timestamp.
func (l *Log) firstRecord(s *segment, h record.Header, pos int64, want func(off, ts int64) bool) (offset, ts int64, err error) {
	b, err := s.batchAt(h, pos)
	if err != nil {
		return -1, -1, err
	}
	offset, ts = -1, -1
	next := h.BaseOffset
	err = record.Records(b, maxRecordsBytes, func(r record.Record) error {
		off := h.BaseOffset + int64(r.OffsetDelta)
		next = off + 1
		if !want(off, r.Timestamp) {
			return nil
		}
		offset, ts = off, r.Timestamp
		return errFound
	})
	if err == nil || errors.Is(err, errFound) {
		return offset, ts, nil
	}
	l.times.noteOpaque(h, err)
	at := seal.HeaderTime(h)
	// The log may start in the middle of the batch.
	for _, off := range []int64{min(next, h.LastOffset()), max(l.StartOffset(), h.BaseOffset)} {
		if want(off, at) {
			return off, at, nil
		}
	}
	return -1, -1, nil
}
