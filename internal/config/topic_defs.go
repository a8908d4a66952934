package config

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// MaxBatchBytes is the size of the largest batch, whatever max.message.bytes says. A batch is one
// raft entry, so it must fit into one write of the log, into one message between nodes, and into a
// Raft group's limit on uncommitted bytes.
const MaxBatchBytes = 16 << 20

// DiskReserve is how many bytes of its disk a node keeps free: it refuses clients' writes while
// fewer are free.
const DiskReserve = 256 << 20

// DefaultMaxMessageBytes is Kafka's default of max.message.bytes: 1 MiB and the overhead of a
// batch.
const DefaultMaxMessageBytes = 1<<20 + 12

const (
	maxInt    = math.MaxInt32
	maxLong   = math.MaxInt64
	hourMs    = 3600 * 1000
	minuteMs  = 60 * 1000
	weekMsStr = "604800000"
	longMax   = "9223372036854775807"
)

// Topics is the table of topic configs. It has all those of Apache Kafka 4.x (LogConfig).
var Topics = widen(newTable("topic", topicDefs()))

func topicDefs() []*Def {
	return slices.Concat(topicRetentionDefs(), topicSegmentDefs(), topicCompactionDefs(), topicWriteDefs(),
		topicCodecDefs(), topicTierDefs(), topicRoleDefs(), topicGuardDefs())
}

func syn(names ...string) []Synonym {
	out := make([]Synonym, len(names))
	for i, n := range names {
		f := int64(1)
		switch {
		case strings.HasSuffix(n, ".hours"):
			f = hourMs
		case strings.HasSuffix(n, ".minutes"):
			f = minuteMs
		}
		out[i] = Synonym{Name: n, Factor: f}
	}
	return out
}

func topicRetentionDefs() []*Def {
	return []*Def{
		{Name: "cleanup.policy", Type: List, Default: "delete", OneOf: []string{"compact", "delete"}, Repeats: true,
			Synonyms:  syn("log.cleanup.policy"),
			Mirroring: Mirrored, LosesData: true,
			Doc: "The cleanup policy: delete removes whole segments according to retention.ms and retention.bytes; " +
				"compact keeps the latest record for each key, and rejects records without a key; " +
				"an empty value keeps everything."},
		{Name: "retention.ms", Type: Long, Default: weekMsStr, Min: -1, Max: maxLong, Synonyms: syn("log.retention.ms",
			"log.retention.minutes", "log.retention.hours"),
			Mirroring: Mirrored, LosesData: true,
			Doc: "The age in milliseconds at which a partition's segments are deleted. -1 means no limit."},
		{Name: "retention.bytes", Type: Long, Default: "-1", Min: math.MinInt64, Max: maxLong, Synonyms: syn("log.retention.bytes"),
			Mirroring: Mirrored, LosesData: true,
			Doc: "The size in bytes that a partition may reach before its oldest segments are deleted. -1 means no limit."},
	}
}

func topicSegmentDefs() []*Def {
	return []*Def{
		{Name: "segment.ms", Type: Long, Default: weekMsStr, Min: 1, Max: maxLong, Synonyms: syn("log.roll.ms", "log.roll.hours"),
			Mirroring: Mirrored,
			Doc:       "The age at which a segment is rolled even if it is not full, in milliseconds."},
		{Name: "segment.jitter.ms", Type: Long, Default: "0", Min: 0, Max: maxLong, Synonyms: syn("log.roll.jitter.ms",
			"log.roll.jitter.hours"),
			Doc: "The maximum random jitter subtracted from segment.ms, in milliseconds, so that segments do not all roll at once."},
		{Name: "segment.bytes", Type: Int, Default: "1073741824", Min: 1 << 20, Max: maxInt, Synonyms: syn("log.segment.bytes"),
			Mirroring: Mirrored,
			Doc:       "The size at which the log rolls to a new segment file, in bytes. Retention deletes whole segments."},
		{Name: "internal.segment.bytes", Type: Int, NullDefault: true, Min: 1, Max: maxInt, Internal: true,
			Doc: "Replaces segment.bytes, without its lower bound. For tests."},
		{Name: "max.message.bytes", Type: Int, Default: strconv.Itoa(DefaultMaxMessageBytes), Min: 0, Max: MaxBatchBytes,
			Synonyms:  syn("message.max.bytes"),
			Mirroring: Mirrored, clamped: true,
			Doc: "The maximum size of a record batch after compression, in bytes."},
		{Name: "segment.index.bytes", Type: Int, Default: "10485760", Min: 4, Max: maxInt, Inert: true,
			Synonyms: syn("log.index.size.max.bytes"),
			Doc:      "Without effect: a segment's index has an entry for every 32 KiB, and no limit."},
		{Name: "index.interval.bytes", Type: Int, Default: "4096", Min: 0, Max: maxInt, Inert: true,
			Synonyms: syn("log.index.interval.bytes"),
			Doc:      "Without effect: a segment's index has an entry for every 32 KiB, and no limit."},
		{Name: "preallocate", Type: Boolean, Default: "false", Inert: true, Synonyms: syn("log.preallocate"),
			Doc: "Without effect: records are acknowledged once they are in the node's write-ahead log, whose files " +
				"are always allocated in advance."},
		{Name: "flush.messages", Type: Long, Default: longMax, Min: 1, Max: maxLong, Synonyms: syn("log.flush.interval.messages"),
			Doc: "A value of 1 disables write.caching. Other values have no effect."},
		{Name: "flush.ms", Type: Long, Default: longMax, Min: 0, Max: maxLong, Synonyms: syn("log.flush.interval.ms",
			"log.flush.scheduler.interval.ms"),
			Doc: "With write.caching, the delay before a record is fsynced, in milliseconds, capped at 1,000. " +
				"The default value is treated as 100."},
		{Name: "file.delete.delay.ms", Type: Long, Default: "60000", Min: 0, Max: maxLong, Inert: true,
			Synonyms: syn("log.segment.delete.delay.ms"),
			Doc:      "Without effect: a reader keeps the file that it reads open, so files are deleted without a delay."},
	}
}

func topicCompactionDefs() []*Def {
	return []*Def{
		{Name: "delete.retention.ms", Type: Long, Default: "86400000", Min: 0, Max: maxLong,
			Synonyms:  syn("log.cleaner.delete.retention.ms"),
			Mirroring: Mirrored, LosesData: true,
			Doc: "How long a tombstone is retained after the first compaction pass that finds it, in milliseconds. " +
				"Consumers that read from the beginning must reach it within that time."},
		{Name: "min.compaction.lag.ms", Type: Long, Default: "0", Min: 0, Max: maxLong,
			Synonyms:  syn("log.cleaner.min.compaction.lag.ms"),
			Mirroring: Mirrored, LosesData: true,
			Doc: "The minimum time that a record remains uncompacted, in milliseconds."},
		{Name: "max.compaction.lag.ms", Type: Long, Default: longMax, Min: 1, Max: maxLong,
			Synonyms:  syn("log.cleaner.max.compaction.lag.ms"),
			Mirroring: Mirrored,
			Doc: "The maximum time before a record is due for compaction, regardless of min.cleanable.dirty.ratio, in " +
				"milliseconds. Its segment is rolled by then."},
		{Name: "min.cleanable.dirty.ratio", Type: Double, Default: "0.5", Min: 0, Max: 1,
			Synonyms:  syn("log.cleaner.min.cleanable.ratio"),
			Mirroring: Mirrored,
			Doc:       "The fraction of a log that must be uncompacted (dirty) before compaction starts."},
	}
}

func topicWriteDefs() []*Def {
	return []*Def{
		{Name: "message.timestamp.type", Type: String, Default: "CreateTime", OneOf: []string{"CreateTime",
			"LogAppendTime"}, Synonyms: syn("log.message.timestamp.type"),
			Mirroring: Mirrored,
			Doc: "Whether a record's timestamp is set by the producer (CreateTime) or by the leader when it receives " +
				"the record (LogAppendTime)."},
		{Name: "message.timestamp.before.max.ms", Type: Long, Default: longMax, Min: 0, Max: maxLong,
			Synonyms:  syn("log.message.timestamp.before.max.ms"),
			Mirroring: Mirrored,
			Doc:       "How far a producer's timestamp may be behind the leader's clock, in milliseconds. Ignored with LogAppendTime."},
		{Name: "message.timestamp.after.max.ms", Type: Long, Default: "3600000", Min: 0, Max: maxLong,
			Synonyms:  syn("log.message.timestamp.after.max.ms"),
			Mirroring: Mirrored,
			Doc:       "How far a producer's timestamp may be ahead of the leader's clock, in milliseconds. Ignored with LogAppendTime."},
		{Name: "min.insync.replicas", Type: Int, Default: "1", Min: 1, Max: maxInt, Inert: true, Synonyms: syn("min.insync.replicas"),
			Doc: "Without effect: a write always waits until a majority of the replicas has it."},
		{Name: "unclean.leader.election.enable", Type: Boolean, Default: "false", Synonyms: syn("unclean.leader.election.enable"),
			Doc: "Applies only after replicas have crashed with write.caching. It lets a majority elect a leader " +
				"without the other replicas, which loses any records that only those have."},
		{Name: LeaderRacks, Type: List, Default: "", Extra: true, Synonyms: syn(DefaultLeaderRacks),
			Doc: "The preferred racks for partition leaders, in priority order. Replicas elsewhere lead only while " +
				"these racks have no eligible replica."},
		{Name: ReplicasPinned, Type: Boolean, Default: "false", Extra: true,
			Doc: "Keeps the topic's replica assignment and preferred leaders. The balancer moves a replica only if its " +
				"node is drained or stays offline."},
		{Name: RemoteReplication, Type: Boolean, Default: "false", Extra: true,
			Doc: "Sends records to followers in other racks through the bucket of --remote-replication-url, which saves the cost of " +
				"traffic between zones. A produce request then takes about half a second, so tune the producers first. This is a preview."},
		{Name: "write.caching", Type: Boolean, Default: "false", Extra: true,
			Doc: "Acknowledges records before fsync, once a majority of the replicas has them in the page cache. " +
				"This weakens durability: recent records can be lost if a majority loses power."},
		{Name: "leader.replication.throttled.replicas", Type: List, Default: "", Repeats: true, check: throttled,
			Doc: "The replicas whose outbound catch-up traffic, as leaders, is throttled to " +
				"leader.replication.throttled.rate: partition:broker pairs, or * for all."},
		{Name: "follower.replication.throttled.replicas", Type: List, Default: "", Repeats: true, check: throttled,
			Doc: "The replicas whose inbound catch-up traffic is throttled to follower.replication.throttled.rate: " +
				"partition:broker pairs, or * for all."},
	}
}

func topicCodecDefs() []*Def {
	return []*Def{
		{Name: "compression.type", Type: String, Default: "producer", OneOf: []string{"uncompressed", "zstd", "lz4",
			"snappy", "gzip", "producer"}, Synonyms: syn("compression.type"),
			Mirroring: Mirrored,
			Doc:       "The compression codec for stored batches. The value producer keeps each batch as it was sent."},
		{Name: "compression.gzip.level", Type: Int, Default: "-1", Min: -1, Max: 9,
			Synonyms: syn("compression.gzip.level"), check: notZero,
			Mirroring: Mirrored,
			Doc:       "The compression level when compression.type is gzip: 1 (fastest) to 9 (smallest), or -1 for the default."},
		{Name: "compression.lz4.level", Type: Int, Default: "9", Min: 1, Max: 17, Synonyms: syn("compression.lz4.level"),
			Mirroring: Mirrored,
			Doc: "The compression level when compression.type is lz4. Level 9 selects the fast compressor. " +
				"The others compress better, with maximum effort at 10 and above."},
		{Name: "compression.zstd.level", Type: Int, Default: "3", Min: -131072, Max: 22, Synonyms: syn("compression.zstd.level"),
			Mirroring: Mirrored,
			Doc: "The compression level when compression.type is zstd. There are three effective levels: " +
				"below 3, 3 to 5, and 6 or more."},
	}
}

func topicTierDefs() []*Def {
	return []*Def{
		{Name: RemoteEnable, Type: Boolean, Default: "false",
			Mirroring: MirroredIfTiered, LosesData: true,
			Doc: "Enables tiered storage: records are uploaded to object storage (--remote-url), so that old ones can " +
				"be removed from local disks. Compacted topics also keep all their data locally."},
		{Name: "local.retention.ms", Type: Long, Default: "-2", Min: -2, Max: maxLong, Synonyms: syn("log.local.retention.ms"),
			Mirroring: MirroredIfTiered,
			Doc: "The age at which uploaded segments are removed from local disk, in milliseconds. " +
				"-2 means that retention.ms applies."},
		{Name: "local.retention.bytes", Type: Long, Default: "-2", Min: -2, Max: maxLong, Synonyms: syn("log.local.retention.bytes"),
			Mirroring: MirroredIfTiered,
			Doc: "The replica size above which uploaded segments are removed from local disk, in bytes. " +
				"-2 means that retention.bytes applies."},
		{Name: "remote.log.copy.disable", Type: Boolean, Default: "false",
			Doc: "Stops uploads for a tiered topic. Uploaded records remain readable, and local.retention.ms and " +
				"local.retention.bytes have no effect."},
		{Name: "remote.log.delete.on.disable", Type: Boolean, Default: "false",
			Doc: "Allows disabling remote.storage.enable, which deletes the uploaded records that any replica no " +
				"longer has on local disk."},
		{Name: "remote.copy.lag.ms", Type: Long, Default: "0", Min: -1, Max: maxLong, Synonyms: syn("log.remote.copy.lag.ms"),
			Mirroring: MirroredIfTiered,
			Doc: "The minimum age of a segment before it is uploaded to object storage, in milliseconds, unless " +
				"remote.copy.lag.bytes is reached first. -1 means that local.retention.ms applies."},
		{Name: "remote.copy.lag.bytes", Type: Long, Default: "-1", Min: -1, Max: maxLong, Synonyms: syn("log.remote.copy.lag.bytes"),
			Mirroring: MirroredIfTiered,
			Doc: "How many bytes must follow a segment before it is uploaded to object storage, unless " +
				"remote.copy.lag.ms is reached first. -1 means that local.retention.bytes applies."},
		{Name: "max.decompressed.message.bytes", Type: Int, Default: "2147483639", Min: 1, Max: 2147483639, Inert: true,
			Synonyms: syn("max.decompressed.message.bytes"),
			Doc:      "Without effect: a batch may decompress to 1 GiB, a record to 64 MiB."},
	}
}

func topicRoleDefs() []*Def {
	return []*Def{
		{Name: DeadLetterEnable, Type: Boolean, Default: "false",
			Mirroring: MirroredIfTrue,
			Doc:       "Whether share groups may use the topic as a dead-letter queue (DLQ)."},
		{Name: RegistryMark, Type: Boolean, Default: "false", Extra: true,
			Mirroring: MirroredIfTrue,
			Doc: "Applies only to the _schemas topic. The built-in schema registry uses the topic only while this is " +
				"true, and is then its only writer. The registry sets this config automatically only if it creates the topic."},
	}
}

// notZero refuses gzip's level 0, which stores without compressing: Kafka does not accept it.
var notZero = &rule{accepts: "-1, or 1 to 9", holds: func(value string) bool {
	n, err := strconv.Atoi(strings.TrimSpace(value))
	return err != nil || n != 0
}}

var throttledPair = regexp.MustCompile(`^\d+:\d+$`)

var throttled = &rule{accepts: "* or a list of partition:broker pairs", holds: func(value string) bool {
	parts := SplitList(value)
	return len(parts) == 1 && parts[0] == "*" || !slices.ContainsFunc(parts,
		func(p string) bool { return !throttledPair.MatchString(p) })
}}
