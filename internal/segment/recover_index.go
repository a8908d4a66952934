package segment

import (
	"hash/crc32"

	"github.com/chronik-go/chronik/internal/record"
)

// How recovery completes the indexes of the last segment that was flushed. It keeps as many entries
// as are known to be right, and adds those of the batches behind them. Segments that are read from
// their first byte get new indexes.

// dropIndex empties the indexes of a segment that is read from its first byte.
func (r *recovery) dropIndex(s *segment) error {
	if !s.hasIndex {
		return nil
	}
	return r.truncateIndex(s, 0, 0)
}

// truncateIndex cuts the index files to the given sizes.
func (r *recovery) truncateIndex(s *segment, size, timesSize int64) error {
	s.index.size, s.times.size = size, timesSize
	for _, f := range []indexFile{s.index, s.times} {
		if err := f.Truncate(f.size); err != nil {
			return err
		}
	}
	return nil
}

// loadIndex cuts the index files to the part that is known to be right, and continues their last
// entries in s.indexer. It returns the position from which on batches have to be indexed, and the
// offset there, -1 if unknown. trusted is how many bytes of the segment are known to be on disk.
func (r *recovery) loadIndex(s *segment, trusted int64) (pos, next int64, err error) {
	p := r.point
	if !s.hasIndex {
		if p.index.size > 0 || p.times.size > 0 {
			r.l.logger.Warn("a segment's index is missing; rebuilding it", "file", s.log.Path())
		}
		return 0, s.base, nil
	}
	size, timesSize, since := p.index.size, p.times.size, p.since
	intact, err := holds(s.index.slot, p.index)
	if err == nil && intact {
		intact, err = holds(s.times.slot, p.times)
	}
	if err != nil {
		return 0, 0, err
	}
	if !intact {
		size, timesSize, since = p.index.synced, p.times.synced, -1 // the bytes behind did not survive
	}
	if short, err := shorter(s, size, timesSize); err != nil {
		return 0, 0, err
	} else if short {
		r.l.logger.Warn("a segment's index is damaged; rebuilding it", "file", s.log.Path())
		size, timesSize, since = 0, 0, -1
	}
	if err := r.truncateIndex(s, size, timesSize); err != nil {
		return 0, 0, err
	}
	return r.resumeIndex(s, since, trusted)
}

// resumeIndex sets s.indexer from the last entries that were kept. since is indexer.since at the
// recovery point, -1 if it is not known. It returns the same as loadIndex.
func (r *recovery) resumeIndex(s *segment, since, trusted int64) (pos, next int64, err error) {
	p := r.point
	s.index.synced, s.times.synced = min(p.index.synced, s.index.size), min(p.times.synced, s.times.size)
	if s.index.size == p.index.size && s.times.size == p.times.size {
		s.index.crc, s.times.crc = p.index.crc, p.times.crc
	}
	if s.times.size > 0 {
		var b [timeEntrySize]byte
		if err := s.times.ReadFull(b[:], s.times.size-timeEntrySize); err != nil {
			return 0, 0, err
		}
		e := decodeTimeEntry(b[:])
		s.indexer.lastTime, s.indexer.maxTs, s.indexer.maxOff = e.ts, e.ts, s.base+int64(e.rel)
	}
	if since >= 0 {
		s.indexer.since = since
		return trusted, p.offset, nil
	}
	if s.index.size == 0 {
		return 0, s.base, nil
	}
	// Continue at the batch of the last entry, if it is there.
	var b [indexEntrySize]byte
	if err := s.index.ReadFull(b[:], s.index.size-indexEntrySize); err != nil {
		return 0, 0, err
	}
	e := decodeIndexEntry(b[:])
	s.syncedAt = int64(e.pos)
	if int64(e.pos) >= trusted {
		return r.restartIndex(s)
	}
	var hb [record.BatchOverhead]byte
	if err := s.log.ReadFull(hb[:], int64(e.pos)); err != nil {
		return 0, 0, err
	}
	if h, err := record.CheckHeader(hb[:]); err != nil || h.LastOffset() != s.base+int64(e.rel) {
		return r.restartIndex(s)
	}
	s.indexer.since = -1 // tells take that this batch has an entry already
	return int64(e.pos), -1, nil
}

// restartIndex empties indexes that contradict the log.
func (r *recovery) restartIndex(s *segment) (pos, next int64, err error) {
	r.l.logger.Warn("a segment's index contradicts its batches; rebuilding it", "file", s.log.Path())
	s.restartIndex()
	return 0, s.base, r.truncateIndex(s, 0, 0)
}

// shorter reports whether one of the index files is shorter than it should be.
func shorter(s *segment, size, timesSize int64) (bool, error) {
	i, err := s.index.Size()
	if err != nil {
		return false, err
	}
	t, err := s.times.Size()
	return i < size || t < timesSize, err
}

// holds reports whether an index file is as long as e says, and has the right bytes behind those
// that were synced.
func holds(f *slot, e indexExtent) (bool, error) {
	if n, err := f.Size(); err != nil || n < e.size {
		return false, err
	}
	b := make([]byte, e.size-e.synced)
	if len(b) > 0 {
		if err := f.ReadFull(b, e.synced); err != nil {
			return false, err
		}
	}
	return crc32.Checksum(b, castagnoli) == e.crc, nil
}
