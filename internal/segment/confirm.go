package segment

import (
	"cmp"
	"errors"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/record"
)

// No checksum covers the time index, the transaction index, or the offset of a batch. The scrubber
// finds changes there only with its next pass. Retention, compaction and a copy to another replica
// can't be undone by then, so the functions of this file confirm these bytes before their use.

// confirmMaxTs compares the largest timestamp that was read from a sealed segment's time index with
// the batch that the entry names. It also reads all headers behind that batch, which show whether
// entries are missing at the end of the index. A wrong index is rebuilt. If damage prevents either,
// the index stays in use, but the segment is no older than its file.
func confirmMaxTs(l *Log, s *segment) error {
	l.mu.RLock()
	maxTs, maxOff, size := s.indexer.maxTs, s.indexer.maxOff, s.size
	due := s.maxTsRead && !l.unsureLocked(s) // CheckTimes reads all records of an unsure segment
	l.mu.RUnlock()
	if !due {
		return nil
	}
	latest, damaged := record.NoTimestamp, false
	pos, _, err := l.floorPos(s, maxOff)
	if err == nil {
		err = walk(&s.log, pos, size, -1, math.MaxInt64, func(h record.Header, pos int64) (bool, error) {
			ts, err := l.times.maxTsAt(s, h, pos)
			if err == nil && h.LastOffset() == maxOff && ts != maxTs {
				if _, bad := s.batchAt(h, pos); damageOf(bad) != nil {
					ts, damaged = maxTs, true // probably the header has changed, not the index
				}
			}
			latest = max(latest, ts)
			return false, err
		})
	}
	if err == nil && latest != maxTs {
		err = &DamageError{File: l.file(fileName(s.base, timeExt)), Reason: "time index does not match the log"}
	}
	if damageOf(err) != nil {
		err = l.reindex(s, err)
	}
	least := record.NoTimestamp
	if err == nil && damaged || damageOf(err) != nil {
		least, err = damagedTime(l, s)
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.indexer.maxTs, s.maxTsRead = max(s.indexer.maxTs, least), false
	return nil
}

// confirmTxnIndex returns a *DamageError if the transaction index f has changed since this process
// wrote it or compared it with the batches. x is the state of its segment's list.
func confirmTxnIndex(f *txnFile, x txnIndex) error {
	if !x.summed {
		return nil
	}
	buf := walkBufs.Get().(*[walkChunk]byte)
	defer walkBufs.Put(buf)
	sum := uint32(0)
	for at, size := int64(0), int64(f.n)*txnEntrySize; at < size; at += walkChunk {
		b := buf[:min(walkChunk, size-at)]
		if err := f.read(b, at); err != nil {
			return err
		}
		sum = crc32.Update(sum, castagnoli, b)
	}
	if sum != x.sum {
		return &DamageError{File: f.Name(), Reason: "transaction index has changed"}
	}
	return nil
}

// ConfirmAborts compares one transaction index that was found at the start with the markers of its
// segment. With a wrong entry the pass would let aborted records replace committed ones.
func (c *cleaning) ConfirmAborts() (done bool, err error) {
	l := c.log
	l.mu.RLock()
	i := slices.IndexFunc(l.segs, func(s *segment) bool { return s.txns.file != nil && !s.txns.summed })
	if i < 0 {
		l.mu.RUnlock()
		return true, nil
	}
	s := l.segs[i]
	file, all := s.txns.file, txnIndex{since: s.end, unread: s.size}
	l.mu.RUnlock()
	c.in.read += all.unread
	aborted, _, err := l.readAborted(s, all, 0, -1)
	if err == nil {
		err = l.checkTxnIndex(s, file, aborted)
	}
	if errors.Is(err, errNotExist) && damageOf(err) == nil {
		return false, ErrReplaced
	}
	return false, cmp.Or(err, l.usable())
}

const (
	// confirmBytes is about how much of a segment one call of ConfirmOffsets passes.
	confirmBytes = 4 << 20
	// confirmLife is how long confirmed offsets are believed after the last call for them.
	confirmLife = time.Minute
	// confirmRate bounds, in bytes per second, how often a segment is confirmed again while the
	// calls go on. A repair may ask for days.
	confirmRate = 1 << 20
)

// confirmation is the progress of ConfirmOffsets in a segment. Log.mu guards it.
type confirmation struct {
	pos  int64     // the headers before this byte were read
	read tally     // of these headers
	used time.Time // of the last call for the segment
	done time.Time // when pos first reached the end, which appends may move; zero: not yet
}

// ConfirmOffsets prepares a read at offset for another replica. In a compacted segment only the sum
// of all headers shows a changed offset, and the other replica would keep such an offset for good.
// A call reads a part of the headers, and mends a changed field. The caller repeats it until done.
// suspect gets a segment whose headers can't be read or mended. One caller at a time may use it.
func ConfirmOffsets(l *Log, offset int64, suspect func(Lost)) (done bool, err error) {
	segs, _, _, holes := l.view()
	done = true
	for i, s := range segs[segmentAt(segs, offset):] {
		if s.base >= holes {
			break
		}
		var size int64
		size, done, err = confirmHeaders(l, s, done, suspect)
		if errors.Is(err, errNotExist) {
			done = true // the read finds the segment's replacement, or reports the missing file
			continue
		}
		if err != nil || i > 0 && size > 0 { // a read may go on to the next segment with a batch
			return done, err
		}
	}
	return done, nil
}

// confirmHeaders is ConfirmOffsets for one segment, which has size bytes. Until its turn it only
// keeps its progress: otherwise two slow segments would let each other expire for ever.
func confirmHeaders(l *Log, s *segment, turn bool, suspect func(Lost)) (size int64, done bool, err error) {
	now := l.clk.Now()
	l.mu.RLock()
	c, want, size, end := s.confirmation, s.knownLocked(), s.size, s.end
	l.mu.RUnlock()
	if now.Sub(c.used) >= confirmLife || !c.done.IsZero() && now.Sub(c.done) >= confirmLife+time.Duration(size/confirmRate)*time.Second {
		c = confirmation{}
	}
	if from := c.pos; turn && from < size && want.batches >= 0 {
		err = walk(&s.log, from, size, -1, math.MaxInt64, func(h record.Header, pos int64) (bool, error) {
			c.read.add(h)
			c.pos = pos + int64(h.Size())
			return c.pos-from >= confirmBytes, nil
		})
		if err == nil && c.pos == size && c.read != want || damageOf(err) != nil {
			c.pos, c.read = size, want
			var found mended
			if found, err = l.mend(s); damageOf(err) != nil {
				err = nil // other damage is found by the read, and the sound batches stay readable
			}
			if found == mendUnsure && err == nil {
				suspect(Lost{From: s.base, To: end, File: s.log.Path(), Reason: headerChanged})
			}
		}
	}
	if err != nil {
		return size, false, err // the next call repeats this part
	}
	if c.used = now; c.done.IsZero() && c.pos >= size {
		c.done = now
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.confirmation = c
	return size, turn && (c.pos >= size || want.batches < 0), nil
}
