package segment

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/base/defaults"
)

// Config is the part of a topic's configuration that concerns a log. A change needs no restart: see
// Log.SetConfig and Log.RetentionStart.
type Config struct {
	SegmentBytes   int64         // segment.bytes; 0 is 1 GiB; at most 2³¹-1, which Kafka's tools can read
	SegmentAge     time.Duration // segment.ms; 0 is seven days
	SegmentJitter  time.Duration // segment.jitter.ms: a segment may end earlier than SegmentAge by up to this much
	RetentionBytes int64         // retention.bytes; 0 keeps nothing, a negative number everything
	RetentionAge   time.Duration // retention.ms; 0 keeps nothing, a negative number everything
	Scheduled      time.Duration // timestamps up to this far in the future are intentional, and cause no warning
}

// WithDefaults returns c with defaults in the place of zeros.
func (c Config) WithDefaults() Config {
	defaults.Set(&c.SegmentBytes, 1<<30)
	c.SegmentBytes = min(c.SegmentBytes, math.MaxInt32)
	c.SegmentJitter = max(c.SegmentJitter, 0)
	defaults.Set(&c.SegmentAge, 7*24*time.Hour)
	return c
}
