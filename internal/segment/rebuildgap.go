package segment

import "github.com/chronik-go/chronik/internal/record"

// In a compacted segment a damaged range includes the gaps beside the damaged batches, because
// these may have held any offset there. If the ranges of two replicas share a gap, neither can tell
// the other that it is empty. The segment's tally can: it names every batch that the file had.

// SkipOldGap moves Next to the old segment's next batch, sound or not, if the segment's tally
// proves that it had no batch in between, and reports whether it did. A gap at the segment's end is
// never skipped: it may be a lost file.
func (r *Rebuild) SkipOldGap() bool {
	if len(r.old) != 1 || r.next < r.old[0].base || r.noGapAt == r.next+1 {
		return false
	}
	r.noGapAt = r.next + 1
	to := r.behindGap(0, tally{})
	if to == r.end && len(r.files) == 1 { // the new batches may be those whose headers are damaged
		to = r.behindGap(r.files[0].size, r.files[0].tally)
	}
	if to <= r.next || to == r.end || to > r.log.CleanPoint().Holes {
		return false
	}
	r.Skip(to)
	return true
}

// behindGap returns the offset of the old segment's first batch that the new files have not passed.
// read is the supposed tally of the segment's first from bytes. If that and the headers behind them
// do not add up to the segment's tally, behindGap returns the end of the range.
func (r *Rebuild) behindGap(from int64, read tally) (offset int64) {
	s := r.old[0]
	r.log.mu.RLock()
	want, size := s.knownLocked(), s.size
	r.log.mu.RUnlock()
	offset = r.end
	var passed, passedAt, at int64 = -1, 0, 0                              // the last batch passed, and the one behind it
	whole, _ := eachHeader(s, from, size, func(b []byte, pos int64) bool { // an error proves nothing
		h, _ := record.ParseHeader(b)
		if read.add(h); h.BaseOffset < r.last {
			passed, passedAt = h.BaseOffset, pos
		} else if h.BaseOffset < offset {
			offset, at = h.BaseOffset, pos
		}
		return true
	})
	if !whole || read != want {
		return r.end
	}
	if passed >= 0 { // a tally that was counted after a length had changed leaves out sound batches
		// The search ends before at, or it would believe a length that leads there.
		_, sound, _, ok, err := r.log.batchFile(s, at, -1).next(passedAt, passed, nil)
		if err != nil || ok && passedAt < sound {
			return r.end
		}
	}
	return offset
}
