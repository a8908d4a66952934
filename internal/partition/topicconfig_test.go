package partition

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// defaultTopicConfig returns Kafka's defaults around a segment configuration.
func defaultTopicConfig(s segment.Config) TopicConfig {
	c := NewTopicConfig(nil, config.Layers{})
	c.Segment, c.Compaction = s, Compaction{}
	return c
}

func TestTopicConfigHasKafkasDefaults(t *testing.T) {
	const week = 7 * 24 * time.Hour
	got, want := NewTopicConfig(nil, config.Layers{}), TopicConfig{
		MaxMessageBytes: 1048588, TimestampBeforeMaxMs: math.MaxInt64, TimestampAfterMaxMs: 3600000,
		Levels: record.Levels{Gzip: -1, LZ4: 9, Zstd: 3}, Compaction: Compaction{MinDirtyRatio: 0.5, DeleteRetention: 24 * time.Hour},
		ProducerExpiry: 24 * time.Hour, ProducerCheck: 10 * time.Minute,
		Segment: segment.Config{SegmentBytes: 1 << 30, SegmentAge: week, RetentionBytes: -1, RetentionAge: week, Scheduled: time.Hour},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("defaults:\n got %+v\nwant %+v", got, want)
	}
}

func TestTopicConfigFollowsWhatIsSet(t *testing.T) {
	of := func(set map[string]string) TopicConfig { return NewTopicConfig(set, config.Layers{}) }
	c := of(map[string]string{"message.timestamp.type": "LogAppendTime", "segment.bytes": "2097152", "internal.segment.bytes": "1000",
		"cleanup.policy": "", "retention.ms": "5", "retention.bytes": "6"})
	if c.TimestampType != LogAppendTime || c.Segment.SegmentBytes != 1000 {
		t.Errorf("set values are not in the view: %+v", c)
	}
	if c.Compaction.Enabled || c.Segment.RetentionAge != -1 || c.Segment.RetentionBytes != -1 {
		t.Errorf("an empty cleanup.policy keeps everything, and retention applies: %+v", c)
	}
	c = of(map[string]string{"cleanup.policy": "compact", "retention.ms": "5"})
	if !c.Compaction.Enabled || !c.Compaction.Only || !c.RequireKeys || c.Segment.RetentionAge != -1 {
		t.Errorf("compact: %+v", c)
	}
	c = of(map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "5"})
	if !c.Compaction.Enabled || c.Compaction.Only || c.Segment.RetentionAge != 5*time.Millisecond {
		t.Errorf("compact and delete: %+v", c)
	}
	for name, recompress := range map[string]bool{"producer": false, "uncompressed": true, "zstd": true} {
		if c := of(map[string]string{"compression.type": name}); c.Recompress != recompress {
			t.Errorf("compression.type=%s: %+v", name, c)
		}
	}
}
