package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// Cleanable is the part of a log that can be cleaned now.
type Cleanable struct {
	// From is where the dirty part begins, To where the part that may be cleaned ends.
	From, To int64
	// Dirty is the bytes of [From, To), Clean the bytes below From.
	Dirty, Clean int64
	// DeleteAt is that of the CleanPoint. It is -1 while a pass would not reach the end of the
	// clean part, because that pass would forget the tombstones beyond its own end.
	DeleteAt int64
	// Unsure, if not negative, is the base of a segment of which it is not known whether it is old
	// enough. More may be cleaned once CheckTimes has read its records.
	Unsure int64

	passed, unread int64 // copied from the CleanPoint while an unreadable batch holds it back; else 0
}

// Ratio returns the dirty part of the whole, Kafka's cleanable ratio.
func (c Cleanable) Ratio() float64 { return float64(c.Dirty) / float64(max(c.Dirty+c.Clean, 1)) }

// Cleanable returns the part of the log that can be cleaned: sealed segments that are flushed, end
// at or below limit, and hold no record younger than minLag. A segment without timestamps is as old
// as its file, unless a pass has reached it: that pass may have written the file.
func (l *Log) Cleanable(limit int64, now time.Time, minLag time.Duration) (Cleanable, error) {
	l.mu.RLock()
	segs, c, point := l.segs, l.cleaned, l.pointBase
	ends, sizes := make([]int64, len(segs)), make([]int64, len(segs))
	for i, s := range segs {
		ends[i], sizes[i] = s.end, s.size
	}
	l.mu.RUnlock()
	out := Cleanable{DeleteAt: c.DeleteAt, Unsure: -1}
	if len(segs) == 0 {
		return out, nil
	}
	if c.held(segs[0].base) {
		out.passed, out.unread = c.passed, c.unread
	}
	out.From = c.dirtyFrom(segs[0].base)
	out.To = segs[0].base
	for i := 0; i+1 < len(segs) && ends[i] <= min(limit, point); i++ {
		if minLag > 0 {
			maxTs, unsure, err := latestTime(l, segs[i])
			if err != nil {
				return out, err
			}
			if unsure && (maxTs <= now.Add(-minLag).UnixMilli() || maxTs > now.UnixMilli()) {
				out.Unsure = segs[i].base
				break
			}
			if maxTs > now.Add(-minLag).UnixMilli() {
				break
			}
			if maxTs == record.NoTimestamp && sizes[i] > 0 && segs[i].base >= out.From && !l.fileOlder(segs[i], now, minLag) {
				break
			}
		}
		if out.To = ends[i]; out.To <= out.From {
			out.Clean += sizes[i]
		} else {
			out.Dirty += sizes[i]
		}
	}
	if out.To < out.From {
		out.From, out.DeleteAt = out.To, -1
	}
	return out, nil
}

// OldestDirty returns the timestamp, in ms since 1970, of the first batch of the segment in which
// the dirty part begins, or NoTimestamp if there is no such batch. If its timestamp is missing or
// in the future, the file's last write counts: otherwise one batch would hold up all later ones.
func (l *Log) OldestDirty() (int64, error) {
	l.mu.RLock()
	segs := l.segs
	var s *segment
	for i := range segs {
		if segs[i].end > l.cleaned.dirtyFrom(segs[0].base) && segs[i].size > 0 {
			s = segs[i]
			break
		}
	}
	l.mu.RUnlock()
	if s == nil {
		return record.NoTimestamp, nil
	}
	h, err := headerAt(&s.log, 0)
	if err != nil {
		return record.NoTimestamp, err
	}
	if ts := seal.HeaderTime(h); ts >= 0 && ts <= l.clk.Now().UnixMilli() {
		return ts, nil
	}
	info, err := l.files.fs.Stat(s.log.Path())
	if err != nil {
		return record.NoTimestamp, ioErr("stat", s.log.Path(), err)
	}
	return info.ModTime.UnixMilli(), nil
}

// SealedEnd returns where the active segment begins. Everything below can be cleaned once it is
// flushed.
func (l *Log) SealedEnd() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if s := l.activeLocked(); s != nil {
		return s.base
	}
	return l.end
}
