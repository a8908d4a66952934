package segment

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Cleanable is the part of a log that can be compacted now.
type Cleanable struct {
	From, To     int64 // the dirty offsets that a pass would cover
	Dirty, Clean int64 // bytes of [From, To), and below From
	// DeleteAt is that of manifest.Cleaning. It is -1 while a pass would not reach the end of the
	// clean part, because that pass would forget the tombstones beyond its own end.
	DeleteAt int64
	// Oldest is the timestamp of the first batch of the first dirty segment below To, or -1. If the
	// batch has none, or one in the future, the segment's last append counts. While deletion is postponed,
	// it is moved so that its distance from the caller's time is the batch's age.
	Oldest int64
}

// Ratio returns the dirty share of the bytes, for min.cleanable.dirty.ratio.
func (c Cleanable) Ratio() float64 { return float64(c.Dirty) / float64(max(c.Dirty+c.Clean, 1)) }

// stall records that Cleaning.Clean can't advance past a batch whose records can't be decoded, although compaction
// passes have continued beyond that batch. It is not stored, because a node may have the memory for the batch after a
// restart.
type stall struct {
	passed int64 // the offset that compaction passes have reached
	unread int64 // the offset of the batch
}

var noStall = stall{unread: math.MaxInt64}

// Cleanable returns the part of the log that can be compacted: closed segments that end at or below
// limit, and hold no record younger than minLag. It reads no file.
func (l *Log) Cleanable(limit int64, now time.Time, minLag time.Duration) Cleanable {
	l.mu.RLock()
	defer l.mu.RUnlock()
	cleanable, _ := l.cleanableLocked(limit, now, minLag)
	return cleanable
}

// cleanableLocked implements Cleanable, and also returns the current stall. Once the batch that caused a stall has been
// deleted, compaction begins again at Cleaning.Clean.
func (l *Log) cleanableLocked(limit int64, now time.Time, minLag time.Duration) (Cleanable, stall) {
	progress := l.head.Cleaning
	base := l.head.Start
	if len(l.segs) > 0 {
		base = l.segs[0].row.Base
	}

	stalled := noStall
	if l.stall.passed > progress.Clean && l.stall.unread >= base {
		stalled = l.stall
	}

	c := Cleanable{
		From:     max(progress.Clean, base, stalled.passed),
		To:       base,
		DeleteAt: progress.DeleteAt,
		Oldest:   record.NoTimestamp,
	}
	present := l.env.Clock.Now()
	for _, s := range l.segs {
		row := &s.row
		ages := s.aging(l, now.UnixMilli(), present)
		young := minLag > 0 && row.End.Pos > 0 && ages.age(s.time()) < minLag.Milliseconds()
		if !row.Closed || row.Salvaged != nil || row.End.Offset > limit || young {
			break
		}

		c.To = row.End.Offset
		if c.To <= c.From {
			c.Clean += row.End.Pos
			continue
		}

		if firstDirty := c.Dirty == 0 && row.End.Pos > 0; firstDirty {
			age := ages.age(row.First)
			if row.First < 0 || age < 0 {
				age = ages.age(row.Written)
			}
			c.Oldest = now.UnixMilli() - age
		}
		c.Dirty += row.End.Pos
	}

	// The pass would not reach the end of the clean part: see Cleanable.DeleteAt.
	if c.To < c.From {
		c.From = c.To
		c.DeleteAt = -1
	}
	return c, stalled
}

// ForgetHorizon resets Cleaning.Horizon unless it is above cleaned, the offset below which all
// replicas have removed the deleted records.
func (l *Log) ForgetHorizon(cleaned int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := &l.head.Cleaning; c.Horizon > 0 && c.Horizon <= cleaned {
		c.Horizon = 0
		l.env.Changed()
	}
}
