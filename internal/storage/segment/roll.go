package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// fits returns how many bytes of batches belong into the segment. An empty one takes at least one
// batch.
func (a *appender) fits(batches []byte) (n int) {
	size := a.seg.row.End.Pos
	firstTime := a.seg.row.First
	maxAge := a.seg.maxAge(a.cfg)

	for h, b := range batchesOf(batches) {
		batchTime := index.HeaderTime(h)
		tooLarge := size+int64(len(b)) > a.cfg.SegmentBytes
		tooOld := segmentAge(firstTime, batchTime, a.seg.created, a.now) > maxAge
		if size == 0 {
			firstTime = batchTime
		} else if tooLarge || tooOld {
			break
		}

		size += int64(len(b))
		n += len(b)
	}
	return n
}

// segmentAge returns the age of a segment or an extent, in ms. It is measured between the timestamps of the first batch
// and the next one, and by the clock if one is missing. If the first timestamp was far in the future, the greater of
// the two ages counts, because records with current timestamps would not roll the segment.
func segmentAge(first, next int64, created, now time.Time) int64 {
	byClock := now.Sub(created).Milliseconds()
	switch {
	case first < 0 || next < 0:
		return byClock
	case first-created.UnixMilli() > index.PlausibleSpread:
		return max(next-first, byClock)
	}
	return next - first
}

// maxAge returns segment.ms less a part of segment.jitter.ms, in ms. The segment's id chooses the
// part.
func (s *segment) maxAge(cfg Config) int64 {
	jitter := max(min(cfg.SegmentJitter, cfg.SegmentAge), 1)
	return (cfg.SegmentAge - time.Duration(s.row.ID%uint64(jitter))).Milliseconds()
}

// CloseOld rolls the active segment if its first batch is older than segment.ms, so that it can be
// compacted, and reports whether it has done so. If that batch's timestamp is missing or in the
// future, the time counts since this process made or found the segment.
//
// A segment that holds the end of the range which another replica has compacted is rolled at any age, because all
// replicas keep the tombstones in that range until a compaction pass has covered the segment.
func (l *Log) CloseOld(now time.Time) bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	s := active(l.segs)
	if s == nil {
		return false
	}

	firstTime := s.row.First
	if firstTime < 0 || firstTime > now.UnixMilli() {
		firstTime = s.created.UnixMilli()
	}
	tooOld := now.UnixMilli()-firstTime > s.maxAge(l.cfg)

	holes := l.head.Cleaning.Holes
	endsCompactedRange := s.row.Base < holes && holes <= s.row.End.Offset
	if tooOld || endsCompactedRange {
		s.close(l.head.Geometry)
	}
	return s.row.Closed
}

// CloseAt rolls the active segment if it has offsets below end, so that they can be compacted.
func (l *Log) CloseAt(end int64) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if s := active(l.segs); s != nil && s.row.Base < end {
		s.close(l.head.Geometry)
	}
}
