package segment

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// recoverSegments recovers every segment, beginning with the one that the recovery point names.
func (r *recovery) recoverSegments() error {
	l := r.l
	from, pos := r.flushedPart()
	for _, s := range l.segs[from:] {
		if err := r.mendBySummary(s); err != nil {
			return err
		}
	}
	if !r.hasEpochs() && (from > 0 || pos > 0) {
		if err := r.rebuildEpochs(from, pos); err != nil {
			return err
		}
	}
	offset := int64(-1) // where the next segment should begin; unknown for the first one
	for i := from; i < len(l.segs); i++ {
		s := l.segs[i]
		if offset >= 0 {
			prev := l.segs[i-1]
			holes := l.cleaned.Holes
			if r.hasPoint() && r.point.base == prev.base && prev.size < r.point.pos {
				holes = 0 // compaction does not shorten the file that the recovery point names
			}
			switch gapAfter(offset, s.base, r.durable, holes) {
			case gapTorn:
				return r.cut(i-1, prev.size, fmt.Errorf("the next segment begins at %d, not at %d", s.base, offset))
			case gapLost:
				r.noteShort(prev, Lost{From: offset, To: s.base, File: prev.log.Path(), Offset: prev.size, Reason: "batches are missing"})
			}
			if prev.end = s.base; offset > s.base {
				prev.indexer.bytes = -1 // a summary must not count an overlap: see AdoptRestored
				r.dropEpochsOfOverlap(s)
				if s.base < r.durable {
					r.overlong = append(r.overlong, prev)
				}
			}
		}
		bad, err := r.recoverSegment(s, pos)
		if err != nil {
			return err
		}
		if bad != nil {
			return r.cut(i, s.size, bad)
		}
		offset, pos = s.end, 0
		if i+1 < len(l.segs) {
			s.indexer.addTime()
			if err := l.spill(s); err != nil {
				return err
			}
		}
	}
	r.finish()
	return nil
}

// flushedPart returns the index of the first segment to recover, and how many bytes of it are
// trusted.
func (r *recovery) flushedPart() (from int, pos int64) {
	l, p := r.l, r.point
	if !r.hasPoint() {
		return 0, 0
	}
	for i, s := range l.segs {
		if s.base != p.base {
			continue
		}
		if s.size < p.pos {
			r.noteDamage(s.log.Path(), s.size, fmt.Sprintf("%d bytes of %d that were flushed", s.size, p.pos))
			return 0, 0
		}
		l.flushed = p.offset
		return i, p.pos
	}
	// The segment that the point names does not exist. It is missing, unless it was deleted below
	// the log start.
	if last := l.segs[len(l.segs)-1]; last.base < p.base && p.offset > r.logStart {
		r.noteDamage(l.file(fileName(p.base, logExt)), 0, "file is missing")
	}
	return 0, 0
}

// recoverSegment recovers s, of which the bytes [0, trusted) are known to be on disk, and sets its
// size and end. bad is why the log ends there, nil if it does not.
func (r *recovery) recoverSegment(s *segment, trusted int64) (bad, err error) {
	l := r.l
	fileSize := s.size
	if err := r.dropTxnIndex(s); err != nil {
		return nil, err
	}
	pos, next := int64(0), s.base
	if trusted > 0 {
		if pos, next, err = r.loadIndex(s, trusted); badPage(err) {
			pos, next, err = r.restartIndex(s)
		}
		if err != nil {
			return nil, err
		}
	} else if err := r.dropIndex(s); err != nil {
		return nil, err
	}
	s.loaded = true
	// Between the last index entry and the recovery point only headers are read, because flushed
	// data is trusted. flushedTime has the exception.
	if pos < trusted {
		last, beyond, crc := int64(-1), false, newCRCCheck(s)
		defer crc.done()
		err = walk(&s.log, pos, trusted, next, l.cleaned.Holes, func(h record.Header, at int64) (bool, error) {
			latest, err := r.flushedTime(crc, h, at)
			if err != nil {
				return true, err
			}
			r.take(s, h, at, latest)
			beyond = next >= r.point.offset
			if last = at; 0 < r.durable && r.durable <= next {
				last = -1 // an overlap behind the checkpoint is cut, and refutes no earlier batch
			}
			pos, next = at+int64(h.Size()), h.LastOffset()+1
			return false, nil
		})
		damaged := damageOf(err)
		if damaged != nil {
			r.noteDamage(damaged.File, damaged.Offset, damaged.Reason)
		} else {
			last = -1
		}
		if damaged != nil || err == nil && (next < r.point.offset || beyond) { // see resumeAt and cutBehindDamage
			var refuted bool
			if refuted, err = mendFlushed(s, l, r.point, last, pos); refuted {
				r.noteLost(Lost{From: s.base, To: r.point.offset, File: s.log.Path(), Reason: headerChanged})
			} else if err == nil {
				return r.readAgain(s, fileSize) // the header of the batch before may be the damaged one, and only CRCs tell which
			}
		}
		if err != nil {
			return nil, err
		}
	}
	if trusted > 0 {
		next = r.point.offset
		s.indexer.maxTs, s.indexer.maxOff = r.point.maxTs, r.point.maxOff
		s.indexer.tally, s.indexer.bytes = r.point.tally, trusted
		if r.point.batches < 0 {
			s.indexer.bytes = 0 // never the segment's size, so that the tally is not used
		}
	}
	return r.check(s, trusted, fileSize, next)
}

// flushedTime returns the largest timestamp of a batch below the recovery point. The header's may
// have changed, and CutTail goes by the index. The point has the segment's largest timestamp, so
// CRCs are checked only if the cut will remove that batch.
func (r *recovery) flushedTime(crc *crcCheck, h record.Header, pos int64) (int64, error) {
	if h.LastOffset() == r.point.maxOff {
		return r.point.maxTs, nil
	}
	if h.LastOffset() < r.durable && r.durable <= r.point.maxOff {
		if err := crc.batch(h, pos); damageOf(err) != nil {
			return r.point.maxTs, nil
		} else if err != nil {
			return 0, err
		}
	}
	latest, err := r.l.times.maxTsAt(crc.s, h, pos)
	if damageOf(err) != nil {
		return seal.HeaderTime(h), nil
	}
	return latest, err
}

// take adds a sound batch to a segment's index and to the log's epochs. latest is its largest
// timestamp.
func (r *recovery) take(s *segment, h record.Header, pos, latest int64) {
	if s.indexer.since < 0 {
		s.indexer.since = 0 // the batch of the last index entry, which must not get another
	}
	s.indexer.add(h, pos, r.l.cfg.IndexIntervalBytes, latest)
	r.noteEpoch(h)
	s.indexer.checkEpoch(h, r.l.epochs)
}

// noteEpoch adds a batch's leader epoch to the log's. A changed epoch would make all later ones
// look wrong. So noteEpoch ignores batches that were flushed, if leader-epoch-checkpoint is known
// to have their epochs, and batches entirely below the log start, for whose epochs no client asks.
//
// The recovery point may be lost, or lie below the offset durable. The file was written before the
// checkpoint, so a batch below that offset has no higher epoch than the file's last.
func (r *recovery) noteEpoch(h record.Header) {
	below := r.point.offset
	if r.epochState == fileUsable {
		below = max(below, r.durable) // a power cut may have left an older point
	}
	written := r.hasEpochs() && r.hasPoint() && r.point.epochSum >= 0 && h.BaseOffset < below
	if written || h.LastOffset() < r.logStart {
		return
	}
	if all := r.allEpochs; len(all) > 0 && h.BaseOffset < r.durable && h.LeaderEpoch > all[len(all)-1].epoch {
		h.LeaderEpoch, _ = all.at(h.BaseOffset)
	}
	if e, changed := r.l.epochs.note(h.LeaderEpoch, h.BaseOffset); changed {
		r.l.epochs, r.l.epochsDirty = e, true
	}
}

// scanChunk is how many bytes recovery reads at a time.
const scanChunk = 1 << 20

// check reads the bytes [pos, size) of a segment and takes every sound batch. next is the offset at
// pos. At or above the offset durable it stops at the first batch that is not sound, and returns
// why as bad. Below it continues behind the damage. A restored file may reach beyond durable
// although the next segment begins below it: then the log does not end here either.
func (r *recovery) check(s *segment, pos, size, next int64) (bad, err error) {
	for pos < size && bad == nil {
		if want := min(r.l.files.limits.ScanChunk, size-pos); int64(len(r.buf)) < want {
			r.buf = make([]byte, want)
		}
		chunk := r.buf[:min(int64(len(r.buf)), size-pos)]
		err := s.log.ReadFull(chunk, pos)
		if badPage(err) && !r.onlyCopy {
			err = readAround(&s.log, chunk, pos)
		}
		if err != nil {
			return nil, err
		}
		var taken int
		taken, next, bad = r.takeBatches(s, chunk, pos, size, next)
		if err := r.writeBack(s, chunk[:taken], pos); err != nil {
			return nil, err
		}
		pos += int64(taken)
		if bad != nil {
			if end, raised, err := r.raisedToEnd(s, pos, next); err != nil {
				return nil, err
			} else if raised {
				pos, next, bad = size, end, nil
			}
		}
		if bad != nil && (max(next, s.base) < r.durable || r.flushedBehind(s)) {
			if pos, next, err = r.stepOver(s, pos, size, max(next, s.base), bad); err != nil {
				return nil, err
			}
			bad = nil
		}
	}
	s.size, s.end = pos, max(next, s.base)
	return bad, nil
}

// takeBatches takes the sound batches at the beginning of chunk, which holds the segment's bytes
// from pos on. It returns how many bytes they have, the offset after them, and the fault of the
// batch that follows. bad is nil if that batch only continues behind the chunk: the next chunk
// begins with it.
func (r *recovery) takeBatches(s *segment, chunk []byte, pos, size, next int64) (taken int, after int64, bad error) {
	more := pos+int64(len(chunk)) < size
	for taken < len(chunk) {
		h, err := record.Check(chunk[taken:])
		if more && errors.Is(err, record.ErrTruncated) && (taken > 0 || r.grow(chunk, size-pos)) {
			return taken, next, nil
		}
		if err == nil {
			err = checkPlace(&s.log, h, pos+int64(taken), size, next, r.l.cleaned.Holes)
		}
		if err == nil {
			err = r.l.epochs.checkOrder(h)
		}
		if err != nil {
			return taken, next, err
		}
		b := chunk[taken : taken+h.Size()]
		r.take(s, h, pos+int64(taken), r.l.times.maxTs(h, b, r.l.times.uncheckedBelow.Load()))
		r.takeMarker(h, b)
		next = h.LastOffset() + 1
		taken += h.Size()
	}
	return taken, next, nil
}

// writeBack writes the bytes that were read back to the same place, so that the next Flush makes
// them durable. A sync alone would not be enough: if the previous process stopped because a sync
// had failed, the kernel keeps the pages that it could not write and marks them as clean. A later
// sync then succeeds without writing them ("Can applications recover from fsync failures?", USENIX
// ATC 2020).
func (r *recovery) writeBack(s *segment, b []byte, pos int64) error {
	if len(b) == 0 {
		return nil
	}
	return s.log.Write(false, b, pos)
}

// grow makes the buffer large enough for the batch that chunk begins with. It returns false if the
// file has fewer bytes, or the buffer was large enough.
func (r *recovery) grow(chunk []byte, left int64) bool {
	h, err := record.ParseHeader(chunk)
	if err != nil || int64(h.Size()) > left || h.Size() <= len(r.buf) {
		return false
	}
	r.buf = make([]byte, h.Size())
	return true
}

// dropEpochsOfOverlap forgets the epochs that were read from a restored file behind the base of s.
// Those batches may never have been committed.
func (r *recovery) dropEpochsOfOverlap(s *segment) {
	if !r.hasEpochs() && s.size > 0 {
		r.l.epochs = r.l.epochs.below(s.base)
	}
}
