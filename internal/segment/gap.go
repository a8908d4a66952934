package segment

// The meaning of missing offsets, within a segment or at its end. Only compaction leaves gaps, and
// only below CleanPoint.Holes.

// mayFollow reports whether a batch may begin at base where want is the next offset. Below holes,
// batches may be missing before it.
func mayFollow(base, want, holes int64) bool { return base == want || base > want && base <= holes }

// gap classifies the missing offsets between the last batch of a segment and the next segment.
type gap uint8

const (
	gapNone      gap = iota
	gapCompacted     // compaction has removed the batches, here or on the replica that the others were fetched from
	gapTorn          // the segment's last bytes were lost with the power before they were flushed: the log ends there
	gapLost          // batches are missing that had been flushed
)

// missingAtEnd describes a gapLost.
const missingAtEnd = "batches are missing at the segment's end"

// gapAfter judges a segment whose last batch ends at end while the next segment begins at next.
// Everything below flushed was on disk.
//
// Compaction rewrites only flushed segments. So a gap that begins at or above flushed is taken for
// the work of a power cut, even below holes: a follower sets holes before it fetches batches from a
// compacted log. A restored file may reach beyond next, and replaces no flushed segment.
func gapAfter(end, next, flushed, holes int64) gap {
	switch {
	case end == next:
		return gapNone
	case min(end, next) >= flushed:
		return gapTorn
	case next <= max(end, holes):
		return gapCompacted
	}
	return gapLost
}

// EndsInGap reports whether a segment begins in (from, to] with no batch directly in front of it.
// If [from, to) is damaged, a file or its end may be lost there, and no index knows of its records.
// A segment that was written before the time since, in ms, does not count: the lost records are
// older.
func EndsInGap(l *Log, from, to, since int64) bool {
	segs := l.segments()
	for _, s := range segs[segmentAt(segs, from):] {
		if s.base > to {
			break
		}
		if s.base <= from || l.writtenBefore(s, since) {
			continue
		}
		b, err := l.Read(s.base-1, s.base, 0, nil)
		if len(b) == 0 && !onlyDamaged(l, segs[segmentAt(segs, s.base-1)], damageOf(err)) {
			return true
		}
	}
	return false
}

// onlyDamaged reports whether d lies in the bytes of a segment that lacks nothing by its summary.
func onlyDamaged(l *Log, s *segment, d *DamageError) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	x := s.summary
	whole := s.summed && x.batches >= 0 && x.bytes == s.size && x.end == s.end
	return whole && d != nil && d.File == s.log.Path() && d.Offset < s.size
}
