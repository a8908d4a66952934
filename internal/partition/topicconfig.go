package partition

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// TimestampType is message.timestamp.type.
type TimestampType int8

const (
	// CreateTime keeps the producer's timestamps.
	CreateTime TimestampType = iota
	// LogAppendTime replaces them by the leader's time at the moment at which it prepares the
	// batch.
	LogAppendTime
)

// TopicConfig holds the configurations of a topic that its partitions use. A zero value means zero,
// not a default.
type TopicConfig struct {
	// MaxMessageBytes is max.message.bytes: the size of the largest batch in bytes, as sent and
	// after any recompression.
	MaxMessageBytes int
	// TimestampType is message.timestamp.type; the two bounds apply to CreateTime only.
	TimestampType TimestampType
	// TimestampAfterMaxMs is message.timestamp.after.max.ms: how far a record's timestamp may be
	// ahead of this node's clock.
	TimestampAfterMaxMs int64
	// TimestampBeforeMaxMs is message.timestamp.before.max.ms: how far it may be behind.
	TimestampBeforeMaxMs int64
	// Recompress is compression.type other than "producer": the leader compresses batches with
	// Compression, at Levels.
	Recompress  bool
	Compression record.Codec
	Levels      record.Levels
	// RequireKeys refuses records with a null key (cleanup.policy=compact).
	RequireKeys bool
	// Compaction holds the settings for cleanup.policy=compact.
	Compaction Compaction
	// ProducerExpiry is how long a producer's sequence is remembered after its last batch
	// (producer.id.expiration.ms).
	ProducerExpiry time.Duration
	// ProducerCheck is how often the leader looks for producers that have expired
	// (producer.id.expiration.check.interval.ms).
	ProducerCheck time.Duration
	// LeaderThrottled and FollowerThrottled are leader. and
	// follower.replication.throttled.replicas.
	LeaderThrottled, FollowerThrottled throttle.Replicas
	// SyncWithin is how long a replica may leave acknowledged records unsynced (write.caching,
	// flush.ms). 0: they are synced first.
	SyncWithin time.Duration
	// UncleanElections is unclean.leader.election.enable.
	UncleanElections bool
	// Segment holds segment.* and retention.*.
	Segment segment.Config
	// Tiering holds remote.* and local.retention.*.
	Tiering Tiering
	// ReadOnly is the result of MirrorRefusal.
	ReadOnly error
}

// Tiering says which records go to object storage, and which stay on the nodes.
type Tiering struct {
	// Enabled is remote.storage.enable, and Paused remote.log.copy.disable.
	Enabled, Paused bool
	// Offloads says that replicas delete local records that were uploaded. Compacted topics keep
	// all records locally.
	Offloads bool
	// Local is local.retention.*.
	Local Retention
	// Lag is remote.copy.lag.*: records are uploaded once they exceed this age or size limit (KIP-1241).
	Lag Retention
}

// Retention selects the newest part of a log by size and age. A negative value means no limit.
type Retention struct {
	Bytes int64
	Age   time.Duration
}

// Start returns the first offset of l that is within the limits.
func (r Retention) Start(l *segment.Log, now time.Time) int64 {
	return segment.Uploads{Log: l}.RecentStart(now, segment.Config{RetentionBytes: r.Bytes, RetentionAge: r.Age})
}

// InBucket returns the arguments of objformat.View.Retained. The bytes that are not in object
// storage yet count towards the size.
func (r Retention) InBucket(now time.Time, onlyLocalBytes int64) (since, bytes int64) {
	since = math.MinInt64
	if r.Age >= 0 {
		since = now.UnixMilli() - r.Age.Milliseconds()
	}
	bytes = math.MaxInt64
	if r.Bytes >= 0 {
		bytes = r.Bytes - onlyLocalBytes
	}
	return since, bytes
}

// Retention returns retention.bytes and retention.ms.
func (c *TopicConfig) Retention() Retention {
	return Retention{Bytes: c.Segment.RetentionBytes, Age: c.Segment.RetentionAge}
}

// tieredSegment is the largest segment size of a tiered topic, because only whole files are
// deleted.
const tieredSegment = 64 << 20

func (c *TopicConfig) setTiering(v config.Values) {
	if !v.Bool(config.RemoteEnable) {
		return
	}
	// retention reads the configs name.bytes and name.ms. A config with the special value inherit keeps the limit of
	// outer.
	retention := func(name string, inherit int64, outer Retention) Retention {
		if v.Int(name+".bytes") != inherit {
			outer.Bytes = v.Int(name + ".bytes")
		}
		if v.Int(name+".ms") != inherit {
			outer.Age = v.Duration(name + ".ms")
		}
		return outer
	}
	local := retention("local.retention", -2, c.Retention())
	c.Tiering = Tiering{Enabled: true, Paused: v.Bool("remote.log.copy.disable"), Offloads: !c.Compaction.Enabled,
		Local: local, Lag: retention("remote.copy.lag", -1, local)}
	if c.Tiering.Offloads {
		c.Segment.SegmentBytes = min(c.Segment.SegmentBytes, tieredSegment)
	}
}

// Compaction says whether and when a log is compacted. Each replica compacts its own.
type Compaction struct {
	Enabled bool
	// Only says that cleanup.policy is compact without delete, so that DeleteRecords is refused, as in Kafka.
	Only bool
	// MinDirtyRatio is min.cleanable.dirty.ratio: the log is compacted if the dirty share of its
	// compactable part is larger.
	MinDirtyRatio float64
	// MinLag is min.compaction.lag.ms: younger records are not compacted. MaxLag is
	// max.compaction.lag.ms: older ones are compacted at any ratio; 0 turns that off.
	MinLag, MaxLag time.Duration
	// DeleteRetention is delete.retention.ms: how long a tombstone stays after the first compaction
	// that reached it.
	DeleteRetention time.Duration
}

// NewTopicConfig returns the configuration of a topic's partitions: set has the configs set on the
// topic, and layers are the broker configs behind it.
func NewTopicConfig(set map[string]string, layers config.Layers) TopicConfig {
	v := layers.Topic(set)
	c := TopicConfig{
		MaxMessageBytes:      int(v.Int("max.message.bytes")),
		TimestampAfterMaxMs:  v.Int("message.timestamp.after.max.ms"),
		TimestampBeforeMaxMs: v.Int("message.timestamp.before.max.ms"),
		Levels: record.Levels{Gzip: int32(v.Int("compression.gzip.level")),
			LZ4: int32(v.Int("compression.lz4.level")), Zstd: int32(v.Int("compression.zstd.level"))},
		RequireKeys:       v.Has("cleanup.policy", "compact"),
		Compaction:        newCompaction(v),
		ProducerExpiry:    config.Milliseconds(layers.BrokerNumber(config.ProducerExpiry)),
		ProducerCheck:     config.Milliseconds(layers.BrokerNumber(config.ProducerExpiryCheck)),
		LeaderThrottled:   throttle.ParseReplicas(v.String("leader.replication.throttled.replicas")),
		FollowerThrottled: throttle.ParseReplicas(v.String("follower.replication.throttled.replicas")),
		SyncWithin:        syncWithin(v),
		UncleanElections:  v.Bool("unclean.leader.election.enable"),
		Segment:           newSegmentConfig(v),
	}
	c.setTiering(v)
	if v.String("message.timestamp.type") == "LogAppendTime" {
		c.TimestampType = LogAppendTime
	}
	if c.Compaction.Enabled && c.Compaction.MaxLag > 0 { // records in the active segment can't be compacted
		c.Segment.SegmentAge = min(c.Segment.SegmentAge, c.Compaction.MaxLag)
	}
	if codec, err := record.ParseCodec(v.String("compression.type")); err == nil { // "producer" is no codec: batches stay as they are
		c.Recompress, c.Compression = true, codec
	}
	return c
}

func syncWithin(v config.Values) time.Duration {
	switch {
	case !v.Bool("write.caching") || v.Int("flush.messages") == 1:
		return 0
	case v.Int("flush.ms") == math.MaxInt64: // Kafka's default
		return 100 * time.Millisecond
	}
	return min(v.Duration("flush.ms"), time.Second)
}

func newCompaction(v config.Values) Compaction {
	c := Compaction{
		Enabled:         v.Has("cleanup.policy", "compact"),
		MinDirtyRatio:   v.Float("min.cleanable.dirty.ratio"),
		MinLag:          v.Duration("min.compaction.lag.ms"),
		MaxLag:          v.Duration("max.compaction.lag.ms"),
		DeleteRetention: v.Duration("delete.retention.ms"),
	}
	c.Only = c.Enabled && !v.Has("cleanup.policy", "delete")
	if c.MaxLag == math.MaxInt64 {
		c.MaxLag = 0 // never
	}
	return c
}

func newSegmentConfig(v config.Values) segment.Config {
	c := segment.Config{
		SegmentBytes:   v.Int("segment.bytes"),
		SegmentAge:     v.Duration("segment.ms"),
		SegmentJitter:  v.Duration("segment.jitter.ms"),
		RetentionBytes: v.Int("retention.bytes"),
		RetentionAge:   v.Duration("retention.ms"),
	}
	if ahead := v.Duration("message.timestamp.after.max.ms"); ahead < math.MaxInt64 { // Otherwise no limit was set.
		c.Scheduled = ahead
	}
	if override := v.Int("internal.segment.bytes"); override > 0 {
		c.SegmentBytes = override
	}
	if c.RetentionAge == math.MaxInt64 {
		c.RetentionAge = -1 // no limit
	}
	if !v.Has("cleanup.policy", "delete") {
		c.RetentionBytes, c.RetentionAge = -1, -1
	}
	return c
}
