package segment

import (
	"errors"

	"github.com/chronik-go/chronik/internal/record"
)

// ensureIndex makes the indexes of a segment usable. Open does not look at those of sealed
// segments, so that their sizes and the largest timestamp are read here, when they are first
// needed. If the files are missing or damaged, they are rebuilt.
func (l *Log) ensureIndex(s *segment) error {
	l.mu.RLock()
	loaded, has := s.loaded, s.hasIndex
	l.mu.RUnlock()
	if loaded {
		return nil
	}
	if !has {
		return l.reindex(s, errors.New("index is missing"))
	}
	l.appendMu.Lock()
	err := l.loadSealed(s)
	l.appendMu.Unlock()
	if damageOf(err) != nil {
		return l.reindex(s, err)
	}
	return err
}

// loadSealed reads the sizes of a sealed segment's indexes and its largest timestamp. The caller
// holds appendMu.
func (l *Log) loadSealed(s *segment) error {
	if s.loaded {
		return nil
	}
	size, err := s.index.Size()
	if err != nil {
		return err
	}
	timesSize, err := s.times.Size()
	if err != nil {
		return err
	}
	if size%indexEntrySize != 0 || timesSize%timeEntrySize != 0 {
		return &DamageError{File: s.index.Path(), Offset: size, Reason: "index is not whole entries"}
	}
	x := newIndexer(s.base)
	if timesSize > 0 {
		var b [timeEntrySize]byte
		if err := s.times.ReadFull(b[:], timesSize-timeEntrySize); err != nil {
			return shortRead(s.times.slot, timesSize-timeEntrySize, err)
		}
		e := decodeTimeEntry(b[:])
		x.maxTs, x.maxOff, x.lastTime = e.ts, s.base+int64(e.rel), e.ts
		if x.maxOff >= s.end || e.ts < 0 {
			return &DamageError{File: s.times.Path(), Offset: timesSize - timeEntrySize, Reason: "time index points beyond the segment"}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.indexer, s.loaded, s.maxTsRead = x, true, true
	s.index.setSynced(size)
	s.times.setSynced(timesSize)
	return nil
}

// reindex rebuilds both indexes of a segment from the headers of its batches and then replaces the
// old ones. why is the fault of the old ones. Appends wait only while the active segment is read.
// If the .log file itself is damaged, nothing changes and the error says where.
func (l *Log) reindex(s *segment, why error) error {
	state := func() (active, gone bool) {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return l.activeLocked() == s, l.closed || s.gone
	}
	missing := &IOError{Op: "index", File: s.log.Path(), Err: errNotExist}
	active, gone := state()
	if gone {
		return missing
	}
	l.logger.Warn("rebuilding a segment's indexes", "file", s.log.Path(), "reason", why)
	var x indexer
	var size int64
	var err error
	if !active { // a sealed segment stays sealed, so that it can be read without the lock
		if x, size, err = l.indexed(s, true, s.base); err != nil {
			return err
		}
		return l.setIndex(s, x, size)
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if active, gone = state(); gone {
		return missing
	}
	if x, size, err = l.indexed(s, !active, s.base); err != nil {
		return err
	}
	return l.setIndexHeld(s, x, size, true)
}

// setIndex replaces the index files of a sealed segment by ones with the entries of x, which index
// its first size bytes.
func (l *Log) setIndex(s *segment, x indexer, size int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.RLock()
	gone := l.closed || s.gone
	l.mu.RUnlock()
	if gone {
		return &IOError{Op: "index", File: s.log.Path(), Err: errNotExist}
	}
	return l.setIndexHeld(s, x, size, true)
}

// setIndexHeld is setIndex for a caller that holds appendMu. Without write, or if the disk is full,
// the entries stay in memory, so that the segment can be read. The old files go, and a spill or the
// next start makes new ones. Flush and RemoveBelow may run meanwhile.
func (l *Log) setIndexHeld(s *segment, x indexer, size int64, write bool) error {
	oldIndex, oldTimes := s.index.slot, s.times.slot
	written := false
	if write {
		index, times := x.encode()
		err := replaceFile(l.files.fs, oldIndex.Path(), index)
		if err == nil {
			err = replaceFile(l.files.fs, oldTimes.Path(), times)
		}
		if err != nil && !DiskFull(err) {
			return err
		}
		written = err == nil
	}
	l.mu.Lock()
	deleted := s.gone
	if !deleted {
		s.newIndexSlots(l)
		s.setSynced(x, size)
		l.newNames = true
		if !written {
			s.indexer.entries, s.indexer.times, s.hasIndex = x.entries, x.times, false
			s.index.setSynced(0)
			s.times.setSynced(0)
		}
	}
	l.mu.Unlock()
	oldIndex.Forget() // only now, so that a reader that finds the file gone also finds the new slot
	oldTimes.Forget()
	if deleted || !written {
		for _, name := range []string{oldTimes.Name(), oldIndex.Name()} {
			if err := errors.Join(l.removeFile(name), l.removeFile(name+tmpExt)); err != nil {
				return err
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.exactTimes = true // a recovery point may say so once the old time index is gone
	l.newNames, l.pointCurrent = true, false
	return nil
}

// indexed returns the index entries of a segment, and how many of its bytes they index. It checks
// the CRCs from the offset checkFrom on, because retention would delete young records by a changed
// time in a header. The tally does not count after a bad CRC: a changed length may hide batches.
func (l *Log) indexed(s *segment, sealed bool, checkFrom int64) (x indexer, size int64, err error) {
	l.mu.RLock()
	size = s.size
	end, known := s.end, l.epochs
	holes, interval := l.cleaned.Holes, l.cfg.IndexIntervalBytes
	l.mu.RUnlock()
	x = newIndexer(s.base)
	crc := newCRCCheck(s)
	defer crc.done()
	err = walk(&s.log, 0, size, s.base, holes, func(h record.Header, pos int64) (bool, error) {
		if err := checkEnd(&s.log, h, pos, end); err != nil {
			return true, err
		}
		latest, err := l.times.maxTsAt(s, h, pos)
		if err == nil && h.LastOffset() >= checkFrom {
			if err = crc.batch(h, pos); damageOf(err) != nil {
				x.bytes = -1
				latest, err = damagedTime(l, s)
			}
		}
		if err == nil {
			x.add(h, pos, interval, latest)
			x.checkEpoch(h, known)
		}
		return false, err
	})
	if err == nil && sealed {
		x.addTime()
	}
	return x, size, err
}
