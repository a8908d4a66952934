package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// RetentionStart returns the log start that the retention in cfg asks for at the time now: the
// present one, or the end of a segment. The leader proposes it, and every replica calls SetStart
// once it is committed. RetentionStart reads no file, so corruption does not affect it.
func (l *Log) RetentionStart(now time.Time, cfg Config) int64 {
	start, future, until := retentionStart(l, now.UnixMilli(), cfg, (*segment).time)
	if future != nil {
		l.env.Logger.Warn("records with a timestamp in the future keep a segment, and all after it, from being deleted by age",
			"file", future.log.Path(), "timestamp", time.UnixMilli(until).UTC())
	}
	return start
}

// RecentStart is like RetentionStart, for limits that only remove local copies, such as local.retention.ms. A segment's
// age counts from its last append at the latest, so a timestamp in the future does not keep it on the disk.
func (u Uploads) RecentStart(now time.Time, cfg Config) int64 {
	start, _, _ := retentionStart(u.Log, now.UnixMilli(), cfg, func(s *segment) int64 {
		return min(s.time(), s.row.Written)
	})
	return start
}

// retentionStart computes the log start, measuring each segment's age from the time that since returns. If a segment is
// kept because that time is in the future, retentionStart also returns the segment and its timestamp, but only once per
// segment.
func retentionStart(l *Log, now int64, cfg Config, since func(*segment) int64) (start int64, future *segment, until int64) {
	clockTime := l.env.Clock.Now()
	present := max(now, clockTime.UnixMilli()) // now lags while deletion is postponed.
	limitsSize := cfg.RetentionBytes >= 0
	limitsAge := cfg.RetentionAge >= 0
	allowedLead := max(index.PlausibleSpread, cfg.Scheduled.Milliseconds())

	l.mu.Lock()
	defer l.mu.Unlock()

	var bytesAfter int64 // the size of the segments after s
	for _, s := range l.segs {
		bytesAfter += s.row.End.Pos
	}

	start = l.head.Start
	for _, s := range l.segs {
		bytesAfter -= s.row.End.Pos
		age := s.aging(l, now, clockTime).age(since(s))
		overSize := limitsSize && bytesAfter >= cfg.RetentionBytes
		overAge := limitsAge && age > cfg.RetentionAge.Milliseconds()

		// An empty segment neither moves the log start nor protects the segments after it.
		if s.row.End.Pos == 0 && s.row.Salvaged == nil {
			continue
		}
		if overSize || overAge {
			start = s.row.End.Offset
			continue
		}

		// This segment stays, and so do all after it.
		inFuture := limitsAge && since(s)-present > allowedLead
		if inFuture && !s.warned {
			s.warned = true
			return start, s, s.time()
		}
		break
	}
	return start, nil, 0
}

// SetStart moves the log start forward, at most to the log's end. The segments below it leave the
// log at once, and Durable deletes their files.
func (l *Log) SetStart(offset int64) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	offset = min(offset, l.endLocked())
	if offset > l.head.Start {
		l.head.Start = offset
		l.head.Epochs = l.head.Epochs.From(offset)
		l.trimLocked()
	}
}

// trimLocked retires the segments below the log start.
func (l *Log) trimLocked() {
	if n := segmentAt(l.segs, l.head.Start); n > 0 {
		l.replaceLocked(0, n, nil)
	}
}
