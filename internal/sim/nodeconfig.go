package sim

import (
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/kafka/request"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// machines returns the settings of machines and the network.
func (s *settings) machines(o Options) engine.Config {
	return engine.Config{
		Seed: o.Seed, Nodes: s.nodes, Tick: s.tick, DiskTime: s.syncTime, StepTime: s.stepTime, NetDelay: s.netDelay,
		WALFileBytes: s.walFile, WALCacheBytes: s.walCache, WALExtentBytes: s.extent, WALLimits: s.walLimits, Configure: s.configure, Tune: s.tune, Trace: o.Trace,
		WALExpireAfter: expireAfter(o),
	}
}

// checks returns the settings that the checks need.
func (s *settings) checks() checks.Rules {
	return checks.Rules{
		Keys: s.keys, MinLag: s.minLag, Tombstones: s.tombstones, RetainedBytes: s.segment.RetentionBytes,
		Session: s.session, Rebalance: s.rebalance, Retention: s.retention, Balanced: s.balanced,
	}
}

// clients returns the settings of the clients.
func (s *settings) clients() clients.Workload {
	return clients.Workload{
		Topics: s.topics, Compacted: s.compacted, Replication: s.replication, MaxLag: s.maxLag, Chaos: s.chaos, Patience: s.patience,
		Producers: s.producers, Consumers: s.consumers, Idempotent: s.idempotent, ValueBytes: s.valueBytes, Pace: s.pace, Busy: s.busy,
		Deletes: s.deletes, Admin: s.admin,
		Groups: s.groups, Members: s.members, Protocols: s.protocols, Static: s.static, Keepers: s.keepers, Closed: s.closed,
		Transactional: s.transactional.transactional, TransactionalParts: s.txnParts, TransactionTimeout: s.txnTimeout,
	}
}

// configure applies the settings to a node's configuration.
func (s *settings) configure(c *config.Node) {
	c.Limits.ElectionTimeout, c.Limits.HeartbeatInterval = 10*s.tick, time.Duration(s.beat)*s.tick
	c.Limits.MaxOpenFiles = 16
	if s.racks {
		c.Rack = clients.RackOf(c.NodeID)
	}
	if s.sharedRacks != nil {
		c.Rack = s.sharedRacks[c.NodeID-1]
	}
	number := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	c.Kafka = map[string]string{
		config.ScrubInterval: number(s.scrub), "group.min.session.timeout.ms": "100", "group.initial.rebalance.delay.ms": number(s.joinDelay),
		config.CleanerBackoff: number(s.cleaning), config.CleanerMapBytes: strconv.Itoa(s.cleanerMap),
		"offsets.topic.num.partitions": strconv.Itoa(s.offsetParts), "offsets.topic.replication.factor": strconv.Itoa(int(s.replication)),
	}
	if s.balanced {
		c.Kafka[config.LeaderCheck], c.Kafka[config.PartitionAbsence] = "2", "10000"
	} else {
		c.Kafka[config.PartitionBalance] = "false"
	}
	if s.racks {
		c.Kafka[config.ReplicaSelector] = config.RackAwareSelector
	}
	s.configureTransactions(c.Kafka)
}

// tune reduces limits that are not configurable, so that little data reaches them.
func (s *settings) tune(t *nodepkg.Tuning) {
	t.RaftGroups, t.Broker, t.Partitions, t.Coordinator = s.tuneGroups, s.tuneBroker, s.tunePartitions, s.tuneCoordinator
	t.Transactions = s.tuneTransactions
	t.Controller = func(c *controller.Config) {
		c.Settling = time.Second
		c.ManualMovePause = 3 * time.Second
		c.VoterAbsence = s.voterAbsence
	}
	t.Metadata = func(c *controller.MachineConfig) { c.CheckpointEntries = s.metaEntries }
}

func (s *settings) tuneGroups(c *multiraft.Config) {
	c.Shards, c.TickInterval, c.ElectionTicks, c.HeartbeatTicks = s.shards, s.tick, 10, s.beat
	c.MaxEntryBytes, c.MaxUnappliedBytes = s.maxEntry, s.maxUnapplied
	c.MaxInflightBytes, c.MaxAppendBacklog, c.PrefetchBytes = s.maxInflight, s.backlog, 4<<10
	c.MaxWindowBytes = s.maxUnapplied
	c.HangLimit = 75 * s.tick
}

func (s *settings) tuneBroker(c *broker.Config) {
	c.ProduceBytes, c.ForwardBytes = s.produceBytes, 2*s.produceBytes
	c.PermissionAge = s.closed
	c.Listeners[clients.Tunnel] = request.ListenerConfig{ProxyMode: true, Host: "tunnel", Port: 9092}
	if s.busy {
		c.LeaderWait = s.patience // a slow disk delays elections
	}
}

func (s *settings) tunePartitions(c *partition.ManagerConfig) {
	c.Limits = s.limits
	c.Limits.WindowBytes, c.Limits.PartitionBytes = int64(s.produceBytes), s.maxUnapplied+64<<10
	c.Limits.ScheduleJobs = 8
	configs := c.Configs
	c.Configs = func(topic string) partition.TopicConfig {
		tc := configs(topic)
		tc.Segment.SegmentBytes, tc.Segment.SegmentAge = s.segment.SegmentBytes, s.segment.SegmentAge
		tc.Segment.RetentionBytes = s.segment.RetentionBytes
		if s.segment.RetentionAge != 0 { // 0 leaves the topic's retention.ms in force
			tc.Segment.RetentionAge = s.segment.RetentionAge
		}
		if tc.Compaction.Enabled && topic != group.Topic {
			tc.Segment.SegmentBytes = s.keptSegment
		}
		if tc.Compaction.Only {
			tc.Segment.RetentionBytes = -1 // as in a server, which does the same to __consumer_offsets
		}
		if topic == checks.DeadLetterTopic || topic == checks.JobsTopic {
			tc.Segment.RetentionBytes = -1 // all dead-letter records and jobs are checked in the end
		}
		tc.Compaction.MinDirtyRatio, tc.Compaction.DeleteRetention = s.dirtyRatio, s.tombstones
		return tc
	}
}

func (s *settings) tuneCoordinator(c *group.Config) {
	c.Limits.LoadBytes = 4 << 10
	c.Settings.OffsetsRetention, c.Settings.RetentionInterval = s.retention, min(s.retention/4, 10*time.Second)
	c.RecordRetention = nil // as if offsets.retention.minutes were set
	c.Consumer = func(string) (session, heartbeat time.Duration) { return s.session, s.session / 5 }
}

// expireAfter returns wal.Options.ExpireAfter. A third of the seeds have one that a run reaches often.
func expireAfter(o Options) time.Duration {
	if o.Bench || o.Seed%3 != 2 {
		return 0
	}
	return 3 * time.Second
}
