package format4

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/defaults"
)

// Config is the part of a topic's configuration that concerns a log. A change needs no restart: see
// Log.SetConfig and Log.RetentionStart. The settings for indexes have no effect on format 4.
type Config struct {
	SegmentBytes       int64         // segment.bytes; 0 is 1 GiB; at most 2³¹-1, as positions in an index are 32 bits
	SegmentAge         time.Duration // segment.ms; 0 is seven days
	SegmentJitter      time.Duration // segment.jitter.ms: a segment may end earlier than SegmentAge by up to this much
	IndexIntervalBytes int32         // index.interval.bytes; 0 is 4096
	IndexBytes         int           // segment.index.bytes; 0 is 10 MiB. A segment ends when an index is full
	RetentionBytes     int64         // retention.bytes; 0 keeps nothing, a negative number everything
	RetentionAge       time.Duration // retention.ms; 0 keeps nothing, a negative number everything
}

// WithDefaults returns c with defaults in the place of zeros.
func (c Config) WithDefaults() Config {
	defaults.Set(&c.SegmentBytes, 1<<30)
	c.SegmentBytes = min(c.SegmentBytes, math.MaxInt32)
	c.SegmentJitter = max(c.SegmentJitter, 0)
	defaults.Set(&c.SegmentAge, 7*24*time.Hour)
	defaults.Set(&c.IndexIntervalBytes, 4096)
	defaults.Set(&c.IndexBytes, 10<<20)
	c.IndexBytes = max(c.IndexBytes, 64)
	return c
}
