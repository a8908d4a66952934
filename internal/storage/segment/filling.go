package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// TimesOf reads the timestamps of batches from their headers.
func TimesOf(batches []byte) extent.Times {
	var times extent.Times
	for rest := batches; len(rest) > 0; {
		h, err := record.CheckHeader(rest)
		if err != nil || h.Size() > len(rest) {
			return extent.Times{}
		}
		rest = rest[h.Size():]

		at := index.HeaderTime(h)
		if !times.Valid {
			times = extent.Times{First: at, Oldest: at, Newest: at, Valid: true}
		}
		times.Oldest = min(times.Oldest, at)
		times.Newest = max(times.Newest, at)
	}
	return times
}

// Filling tracks the age of the extent that is being written, so that a partition can end the extent at the limits at
// which a segment would roll.
type Filling struct {
	timestamp int64 // of its first batch
	began     time.Time
}

// BeginFilling returns the Filling of an extent that begins with batches of these times.
func BeginFilling(times extent.Times, now time.Time) Filling {
	return Filling{times.First, now}
}

// Takes reports whether the extent can hold batches of these times, with which it would have size bytes, without
// exceeding segment.bytes or segment.ms.
func (f Filling) Takes(times extent.Times, size int64, cfg Config, now time.Time) bool {
	cfg = cfg.WithDefaults()

	// The oldest batch counts too, because one without a timestamp is measured by the clock.
	age := max(segmentAge(f.timestamp, times.Newest, f.began, now), segmentAge(f.timestamp, times.Oldest, f.began, now))
	return times.Valid && age <= cfg.SegmentAge.Milliseconds() && size <= cfg.SegmentBytes
}
