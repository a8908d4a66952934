package segment

import (
	"slices"

	"github.com/chronik-go/chronik/internal/record"
)

// The CRC of a batch does not cover its offset and its leader epoch. If one of them changes on the
// disk, the batch still passes the CRC check, and in a compacted log even the wrong offset may look
// right. But the sum over the segment's headers no longer matches the one that was counted when the
// batches were appended. If one field of one header has changed, the two sums tell its original
// value (record.WithSum), and no other replica is needed.

// mended is the outcome of mend.
type mended uint8

const (
	mendUnsure  mended = iota // no sum is known, or more has changed: nothing tells which offsets are right
	mendNothing               // the headers are as they were
	mendDone                  // the one field that had changed was repaired
)

// mend repairs a single field that has changed in the batch headers of a segment. The caller holds
// no lock. If another caller has repaired the field, Log.replaced shows that when mend returns.
func (l *Log) mend(s *segment) (mended, error) {
	s.mending.Lock()
	defer s.mending.Unlock()
	l.mu.RLock()
	want, size, end := s.knownLocked(), s.size, s.end
	l.mu.RUnlock()
	read, err := countHeaders(s, size)
	switch {
	case read.batches < 0 || want.batches < 0:
		return mendUnsure, err
	case want == read:
		return mendNothing, nil
	}
	fix, at, err := l.changedHeader(s, size, end, want.sum-read.sum)
	if err != nil || fix == nil || want.batches != read.batches {
		return mendUnsure, err
	}
	var offset [8]byte // the batch's base offset as it is on the disk
	if err := s.log.ReadFull(offset[:], at); err != nil {
		return mendUnsure, shortRead(&s.log, at, err)
	}
	l.abortsMu.Lock() // keeps readers from listing aborted transactions from the changed header
	defer l.abortsMu.Unlock()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return mendUnsure, err
	}
	l.mu.Lock()
	own := s.ownLocked() && !s.gone
	l.mu.Unlock()
	if !own {
		return mendUnsure, nil
	}
	if h, _ := record.ParseHeader(fix); h.IsControl() && offset != [8]byte(fix) {
		if err := forgetAborts(l, s); err != nil { // first, or a crash would leave a wrong list
			return mendUnsure, l.fail(err)
		}
	}
	beginChange(l, s)
	err = s.log.Write(false, fix, at)
	l.mu.Lock()
	l.replaced++ // after the write: whoever has seen the old count may have read the changed header
	if l.activeLocked() != s {
		s.maxTsRead = true // the time of the last write may have stood in for the damaged batches
	}
	l.mu.Unlock()
	endChange(l, s)
	if err == nil {
		err = s.log.Sync()
	}
	if err != nil {
		return mendUnsure, l.fail(err)
	}
	l.logger.Error("the header of a batch had changed on the disk, and was put right", "file", s.log.Path(), "byte", at)
	return mendDone, nil
}

// changedHeader looks for the batch whose header, with one field changed, adds diff to the sum of
// the segment, and returns that header and its position. The offsets must fit between those of the
// batches around it.
func (l *Log) changedHeader(s *segment, size, end int64, diff uint64) (fix []byte, at int64, err error) {
	l.mu.RLock()
	known, holes := l.epochs, l.cleaned.Holes
	l.mu.RUnlock()
	next, last := s.base, int64(0)
	_, err = eachHeader(s, 0, size, func(b []byte, pos int64) bool {
		h, _ := record.ParseHeader(b)
		if fix != nil && last < h.BaseOffset {
			return false
		}
		fix = nil
		want := record.Sum(h) + diff
		offset, epoch, crc := record.WithSum(h, want)
		magic := h
		magic.Magic = record.MagicV2
		for _, was := range [...]record.Header{offset, epoch, crc, magic} {
			if record.Sum(was) != want || !mayFollow(was.BaseOffset, next, holes) || known.check(was) != nil {
				continue
			}
			changed := slices.Clone(b)
			record.SetHeader(changed, was)
			if was.CRC == h.CRC || s.sound(changed, pos) {
				fix, at, last = changed, pos, was.LastOffset()
			}
		}
		next = h.LastOffset() + 1
		return true
	})
	if last >= end {
		fix = nil
	}
	return fix, at, err
}

// sound reports whether the batch at pos would be sound with another header.
func (s *segment) sound(header []byte, pos int64) bool {
	h, _ := record.ParseHeader(header)
	b := make([]byte, h.Size())
	if err := s.log.ReadFull(b, pos); err != nil {
		return false
	}
	copy(b, header)
	_, err := record.Check(b)
	return err == nil
}

// countHeaders returns the tally of a segment's first size bytes as they are on the disk. It is
// untallied after an error, or if the headers do not lead to the end.
func countHeaders(s *segment, size int64) (tally, error) { return addHeaders(tally{}, s, 0, size) }

// addHeaders continues countHeaders at the byte from. read is the tally of the earlier bytes.
func addHeaders(read tally, s *segment, from, size int64) (tally, error) {
	whole, err := eachHeader(s, from, size, func(b []byte, _ int64) bool {
		h, _ := record.ParseHeader(b)
		read.add(h)
		return true
	})
	if !whole {
		return untallied, err
	}
	return read, nil
}

// eachHeader calls f with the header of each batch in a segment's bytes [from, size), and its
// position, until f returns false. The bytes belong to f until it returns. whole reports that the
// headers lead from one to the next up to the end.
func eachHeader(s *segment, from, size int64, f func(b []byte, pos int64) bool) (whole bool, err error) {
	buf := walkBufs.Get().(*[walkChunk]byte)
	defer walkBufs.Put(buf)
	var have []byte // bytes from haveAt on
	haveAt := int64(0)
	for pos := from; pos < size; {
		if size-pos < record.BatchOverhead {
			return false, nil
		}
		off := pos - haveAt
		if off+record.BatchOverhead > int64(len(have)) {
			if have, err = readHeaders(&s.log, buf[:min(walkChunk, size-pos)], pos); err != nil {
				return false, err
			}
			haveAt, off = pos, 0
		}
		b := have[off : off+record.BatchOverhead]
		h, err := record.ParseHeader(b)
		if err != nil || h.Size() < record.BatchOverhead || int64(h.Size()) > size-pos {
			return false, nil
		}
		if !f(b, pos) {
			return false, nil
		}
		pos += int64(h.Size())
	}
	return true, nil
}
