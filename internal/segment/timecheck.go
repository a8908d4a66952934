package segment

import (
	"errors"
	"fmt"
	"math"

	"github.com/chronik-go/chronik/internal/segment/seal"
)

// Which segments have an exact time index, one with the timestamps of the records, and how the
// others get one.
//
// Where the headers of batches were never compared with their records (batchtimes.go), a segment's
// time index may be wrong. A lookup that depends on it returns an UnsureError. CheckTimes then
// reads the segment's records and corrects the index. The recovery point says for which segments
// that was done.
//
// One correction of the whole log, when it is first opened, can't replace this:
//
//   - A core checks 1,300 MB/s of uncompressed batches and about 100 MB/s of zstd or gzip. The
//     first start of a node with 1 TB would take from 13 minutes to 3 hours of processor time.
//   - Unchecked headers also arrive later. A node of release d31a3a6 may lead beside newer ones,
//     and a new replica copies the old batches as they are.
//   - The batches can't be corrected, because all replicas hold the same bytes. So lookups and
//     rebuilt indexes need uncheckedBelow for as long as the batches exist.

// OlderRelease reports whether batches that were not flushed before the log was opened may come
// from leaders of an older release, which do not compare a batch's header with its records. That is
// so if such a release wrote the log, if SetMixed was on, or if nothing was ever flushed.
func (l *Log) OlderRelease() bool { return l.times.older }

// SetMixed sets whether batches may come from leaders of an older release. Each flush writes it
// down, for a restart after the process was killed.
func (l *Log) SetMixed(on bool) { l.times.mixed.Store(on) }

// allUnchecked is the value of uncheckedBelow that includes every batch.
const allUnchecked = int64(math.MaxInt64)

// UnsureError says that an answer depends on a segment whose timestamps come from headers that were
// never compared with the records. Call CheckTimes for the segment, and ask again.
type UnsureError struct {
	Base int64 // offset that the segment begins with
}

func (e *UnsureError) Error() string {
	return fmt.Sprintf("the times of the records from offset %d on have yet to be read", e.Base)
}

// latestTime returns the largest timestamp of a segment, and whether it is unsure. Both are read at
// one moment, because CheckTimes may correct the index at any time.
func latestTime(l *Log, s *segment) (maxTs int64, unsure bool, err error) {
	if _, _, err := l.segmentTimes(s); err != nil {
		return 0, false, err
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return s.indexer.maxTs, l.unsureLocked(s), nil
}

// unsureLocked reports whether a segment's time index was made from headers that were never
// compared with the records.
func (l *Log) unsureLocked(s *segment) bool {
	return !s.exactTimes && s.size > 0 && s.base < l.times.uncheckedBelow.Load()
}

// writtenBefore reports whether a segment was last written so long before ts that none of its
// records can be as young. A lookup does not have to wait until the records of such a segment were
// read.
func (l *Log) writtenBefore(s *segment, ts int64) bool {
	info, err := l.files.fs.Stat(s.log.Path())
	return err == nil && info.ModTime.UnixMilli() < ts-seal.PlausibleSpread
}

// CheckTimes begins to read the timestamps of the records in the segment that holds offset. When it
// is done, the segment's time index is exact. An active segment is sealed first. If there is
// nothing to check, the first Step reports that it is done.
func (l *Log) CheckTimes(offset int64) (*Scrubber, error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return nil, err
	}
	l.mu.RLock()
	active := l.activeLocked()
	roll := active != nil && offset >= active.base && l.unsureLocked(active)
	l.mu.RUnlock()
	if roll {
		if _, err := l.roll(); err != nil {
			return nil, l.fail(err)
		}
	}
	c := l.ScrubRange(offset, offset+1)
	c.timesOnly = true
	return c, nil
}

// finishTimeCheck ends the check of a segment. x made the exact entries; same says that the
// segment's index has the same ones.
func (l *Log) finishTimeCheck(s *segment, x indexer, same bool) error {
	if !same {
		err := l.setIndex(s, x, s.size)
		if errors.Is(err, errNotExist) {
			return nil // deleted or replaced meanwhile
		}
		if err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.exactTimes = true
	l.newNames, l.pointCurrent = true, false // so that the next flush writes a recovery point that says so
	return nil
}

// failTimeCheck notes that damage has ended the reading of the segment before its times were known.
func (c *Scrubber) failTimeCheck() {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	c.s.checkFailed = c.fixTimes
}

// timeCheckFailed reports whether CheckTimes can't make the time index of s exact before a repair.
func timeCheckFailed(l *Log, s *segment) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return s.checkFailed
}

// exactTimesEnd returns the offset below which all time indexes are exact. The caller holds mu.
func (l *Log) exactTimesEnd() (end int64) {
	for _, s := range l.segs {
		if !s.exactTimes && s.size > 0 {
			break
		}
		end = s.end
	}
	return end
}

// restoreUnchecked finds out, at the end of a recovery, which batches have unchecked headers, and
// which time indexes are exact. If the recovery point can't be read, or an older release wrote it,
// all headers are unchecked and no time index is exact.
func (r *recovery) restoreUnchecked() {
	l, p := r.l, r.point
	byOlderRelease := r.hasPoint() && p.uncheckedBelow < 0
	if l.times.older = byOlderRelease || l.times.uncheckedBelow.Load() == allUnchecked; l.times.older {
		l.times.uncheckedBelow.Store(l.end)
	}
	if r.pointState == fileUnreadable || byOlderRelease {
		return
	}
	for _, s := range l.segs {
		// The batches after the point were indexed by this recovery, from the records.
		s.exactTimes = !r.hasPoint() || s.base > p.base || min(s.end, p.offset) <= p.exactBelow || s.base >= p.uncheckedBelow
	}
}
