package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// dynamicProbes has a new value for each broker config that can be changed at run time, and the
// value that the node's parts should use then. TestDynamicConfigsAct covers those without a probe.
func dynamicProbes(n *testNode) map[string]struct {
	value string
	probe func() any
} {
	core := n.core.Load()
	topic := func(f func(t *partition.TopicConfig) any) func() any {
		return func() any { v := core.configs.topic("t"); return f(&v) }
	}
	syncWithin := func() any {
		return core.configs.build(map[string]string{"write.caching": "true"}, core.Metadata().Image()).SyncWithin
	}
	tiering := func() any {
		return core.configs.build(map[string]string{config.RemoteEnable: "true"}, core.Metadata().Image()).Tiering
	}
	number := func(name string) func() any { return func() any { return core.configs.number(name) } }
	return map[string]struct {
		value string
		probe func() any
	}{
		"message.max.bytes":                   {"2000", topic(func(t *partition.TopicConfig) any { return t.MaxMessageBytes })},
		"log.message.timestamp.type":          {"LogAppendTime", topic(func(t *partition.TopicConfig) any { return t.TimestampType })},
		"log.message.timestamp.before.max.ms": {"77", topic(func(t *partition.TopicConfig) any { return t.TimestampBeforeMaxMs })},
		"log.message.timestamp.after.max.ms":  {"77", topic(func(t *partition.TopicConfig) any { return t.TimestampAfterMaxMs })},
		"compression.type":                    {"gzip", topic(func(t *partition.TopicConfig) any { return fmt.Sprint(t.Recompress, t.Compression) })},
		"compression.gzip.level":              {"7", topic(func(t *partition.TopicConfig) any { return t.Levels })},
		"compression.lz4.level":               {"7", topic(func(t *partition.TopicConfig) any { return t.Levels })},
		"compression.zstd.level":              {"7", topic(func(t *partition.TopicConfig) any { return t.Levels })},
		"log.roll.jitter.ms":                  {"777", topic(func(t *partition.TopicConfig) any { return t.Segment.SegmentJitter })},
		"log.segment.bytes":                   {"1048577", topic(func(t *partition.TopicConfig) any { return t.Segment.SegmentBytes })},
		"log.roll.ms":                         {"777", topic(func(t *partition.TopicConfig) any { return t.Segment.SegmentAge })},
		"log.retention.bytes":                 {"777", topic(func(t *partition.TopicConfig) any { return t.Segment.RetentionBytes })},
		"log.retention.ms":                    {"777", topic(func(t *partition.TopicConfig) any { return t.Segment.RetentionAge })},
		"log.cleanup.policy":                  {"compact", topic(func(t *partition.TopicConfig) any { return t.Compaction.Only })},
		"log.cleaner.delete.retention.ms":     {"777", topic(func(t *partition.TopicConfig) any { return t.Compaction.DeleteRetention })},
		"log.cleaner.min.compaction.lag.ms":   {"777", topic(func(t *partition.TopicConfig) any { return t.Compaction.MinLag })},
		"log.cleaner.max.compaction.lag.ms":   {"777", topic(func(t *partition.TopicConfig) any { return t.Compaction.MaxLag })},
		"log.cleaner.min.cleanable.ratio":     {"0.7", topic(func(t *partition.TopicConfig) any { return t.Compaction.MinDirtyRatio })},
		"log.flush.interval.messages":         {"1", syncWithin},
		"log.flush.interval.ms":               {"777", syncWithin},
		"unclean.leader.election.enable":      {"true", topic(func(t *partition.TopicConfig) any { return t.UncleanElections })},
		config.ProducerExpiry:                 {"777", topic(func(t *partition.TopicConfig) any { return t.ProducerExpiry })},
		config.CleanerRate:                    {"777", func() any { return core.cleanerSettings().BytesPerSecond }},
		config.CleanerMapBytes:                {"7777", func() any { return core.cleanerSettings().MapBytes }},
		config.CleanerStepBytes:               {"777", func() any { return core.cleanerSettings().StepBytes }},
		config.CleanerBackoff:                 {"777", func() any { return core.cleanerSettings().Backoff }},
		config.SickNodeDetection:              {"false", func() any { return core.degradedThreshold() }},
		config.ClockJumpDelay:                 {"777", func() any { return core.clockJumpDelay() }},
		config.SickNodeDelay:                  {"777", func() any { return core.degradedThreshold() }},
		config.RackToleranceRequired:          {"true", func() any { return core.requiresRackTolerance() }},
		config.DefaultLeaderRacks: {"a", func() any {
			return len(core.balancer.LeaderRacks(core.metadata.Image(), core.metadata.Image().Topics.At("t")))
		}},
		config.CatchUpRate:           {"7777777", number(config.CatchUpRate)},
		config.ScrubRate:             {"777", number(config.ScrubRate)},
		config.ScrubInterval:         {"777", number(config.ScrubInterval)},
		"log.local.retention.bytes":  {"777", tiering},
		"log.local.retention.ms":     {"777", tiering},
		"log.remote.copy.lag.bytes":  {"777", tiering},
		"log.remote.copy.lag.ms":     {"777", tiering},
		config.RemoteCopyRate:        {"777", number(config.RemoteCopyRate)},
		config.RemoteFetchRate:       {"777", number(config.RemoteFetchRate)},
		config.RemoteFetchWait:       {"777", number(config.RemoteFetchWait)},
		config.UploadInterval:        {"7777", number(config.UploadInterval)},
		config.BackupInterval:        {"777", number(config.BackupInterval)},
		config.BackupKeep:            {"777", number(config.BackupKeep)},
		config.LeaderThrottledRate:   {"777", func() any { core.throttle.Leader.Wait(time.Now()); return core.throttle.Leader.Rate() }},
		config.FollowerThrottledRate: {"777", func() any { core.throttle.Follower.Wait(time.Now()); return core.throttle.Follower.Rate() }},
	}
}

// startSingle starts a single node with a topic t and a client.
func startSingle(t *testing.T, static map[string]string) (*testNode, *kgo.Client) {
	t.Helper()
	n := newTestNode(t, 1, func(c *config.Node) { c.Kafka = static })
	n.start()
	c := client(t, []*testNode{n}, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordRetries(2))
	createTopics(t, c, 1, 1, "t")
	return n, c
}

// accessConfigs decide who may do what, in the whole cluster. Tests of internal/kafka/broker change them
// and see the effect on clients.
var accessConfigs = append(config.AuthorizationConfigs(), config.SASLMechanisms)

// balanceConfigs decide where partitions are. Tests of internal/cluster/controller change them and see the
// effect.
var balanceConfigs = []string{
	config.PartitionBalance, config.PartitionAbsence, config.PartitionBalanceDelay, config.Drain,
	config.ReassignmentRate, config.DrainRate,
}

// letterConfigs are changed by TestShareGroupCreatesItsTopicForDeadLetters.
var letterConfigs = []string{config.DeadLetterPrefix, config.DeadLetterAutoCreate}

// Each dynamic broker config that has an effect takes effect at once, both for all brokers and for
// one. Once it is deleted, the default applies again. A config without an entry in dynamicProbes
// fails this test.
func TestDynamicConfigsAreInForceAtOnce(t *testing.T) {
	n, c := startSingle(t, nil)
	admin := kadm.NewClient(c)
	probes := dynamicProbes(n)
	for _, d := range config.Brokers.Defs() {
		p, ok := probes[d.Name]
		if d.ReadOnly || d.Internal || d.Inert || slices.Contains(accessConfigs, d.Name) ||
			slices.Contains(balanceConfigs, d.Name) || slices.Contains(letterConfigs, d.Name) {
			if ok {
				t.Errorf("%s is read-only and has a probe", d.Name)
			}
			continue
		}
		if !ok {
			t.Errorf("%s is said to be dynamic: nothing shows that it is: add it to dynamicProbes", d.Name)
			continue
		}
		before := p.probe()
		for _, brokers := range [][]int32{nil, {1}} {
			if d.ForAll && brokers != nil {
				continue
			}
			change := func(op kadm.AlterConfig) {
				t.Helper()
				res, err := admin.AlterBrokerConfigs(testContext(t), []kadm.AlterConfig{op}, brokers...)
				if err == nil {
					err = res[0].Err
				}
				if err != nil {
					t.Errorf("%s: %v %s", d.Name, err, res[0].ErrMessage)
				}
			}
			change(set(d.Name, p.value))
			if got := p.probe(); got == before {
				t.Errorf("%s=%s on %v: still %v", d.Name, p.value, brokers, got)
			}
			change(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: d.Name})
			if got := p.probe(); got != before {
				t.Errorf("%s taken away on %v: %v, was %v", d.Name, brokers, got, before)
			}
		}
	}
}

// Partitions give 0 and -1 the meaning that they have in Kafka.
func TestZeroAndMinusOneAreKafkas(t *testing.T) {
	c := newConfigs(config.Default(), &fixedImage{metadata.Empty()})
	type tc = partition.TopicConfig
	for _, x := range []struct {
		name, value string
		got         func(tc) any
		want        any
	}{
		{"retention.ms", "0", func(c tc) any { return c.Segment.RetentionAge }, time.Duration(0)}, // purges
		{"retention.ms", "-1", func(c tc) any { return c.Segment.RetentionAge < 0 }, true},        // no limit
		{"retention.bytes", "0", func(c tc) any { return c.Segment.RetentionBytes }, int64(0)},
		{"retention.bytes", "-1", func(c tc) any { return c.Segment.RetentionBytes < 0 }, true},
		{"segment.jitter.ms", "0", func(c tc) any { return c.Segment.SegmentJitter }, time.Duration(0)},
		{"max.message.bytes", "0", func(c tc) any { return c.MaxMessageBytes }, 0}, // refuses everything
		{"message.timestamp.after.max.ms", "0", func(c tc) any { return c.TimestampAfterMaxMs }, int64(0)},
		{"message.timestamp.before.max.ms", "0", func(c tc) any { return c.TimestampBeforeMaxMs }, int64(0)},
		{"delete.retention.ms", "0", func(c tc) any { return c.Compaction.DeleteRetention }, time.Duration(0)},
		{"min.compaction.lag.ms", "0", func(c tc) any { return c.Compaction.MinLag }, time.Duration(0)},
		{"max.compaction.lag.ms", "9223372036854775807", func(c tc) any { return c.Compaction.MaxLag }, time.Duration(0)}, // never
		{"compression.gzip.level", "-1", func(c tc) any { return c.Levels.Gzip }, int32(-1)},                              // the codec's default
	} {
		if got := x.got(c.build(map[string]string{x.name: x.value}, metadata.Empty())); got != x.want {
			t.Errorf("%s=%s: %v, want %v", x.name, x.value, got, x.want)
		}
	}
}

// A slow lookup of a topic's configs must not replace a newer result by an older one.
func TestALateLookDoesNotBringOldConfigsBack(t *testing.T) {
	topic := &metadata.Topic{Name: "t", ID: uuid.UUID{1}}
	image := func(index uint64, bytes string) *metadata.Image {
		img := metadata.Empty()
		img.Index = index
		metadatatest.Put(img, topic)
		img.BrokerConfigs = map[int32]map[string]string{-1: {"message.max.bytes": bytes}}
		return img
	}
	before, after := image(1, "1000"), image(2, "2000")
	now := &fixedImage{before}
	c := newConfigs(config.Default(), now)
	late := c.build(topic.Configs, before)
	now.img = after
	for range 2 {
		if got := c.topic("t").MaxMessageBytes; got != 2000 {
			t.Fatalf("%d bytes", got)
		}
		c.keep(before, topic, late)
	}
}

// Changed configs take effect on records, files and background work without a restart, and without
// waiting for the next round.
func TestDynamicConfigsAct(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	n, c := startSingle(t, map[string]string{config.ScrubRate: "0", config.CleanerBackoff: "3600000", config.ScrubInterval: "3600000",
		config.RetentionCheck: "1000"})
	nodes := []*testNode{n}
	takeAway := func(names ...string) {
		t.Helper()
		var ops []kadm.AlterConfig
		for _, name := range names {
			ops = append(ops, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
		}
		res, err := kadm.NewClient(c).AlterBrokerConfigs(testContext(t), ops)
		if err != nil || res[0].Err != nil {
			t.Fatal(err, res)
		}
	}
	refused := func(r *kgo.Record, want error, name, value string) {
		t.Helper()
		one := client(t, nodes, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite(),
			kgo.RecordDeliveryTimeout(24*time.Hour)) // it counts from the record's timestamp
		defer one.Close()
		r.Topic = "t"
		if err := one.ProduceSync(testContext(t), r).FirstErr(); err != nil {
			t.Errorf("before %s=%s: %v", name, value, err)
		}
		alter(t, nodes, "", set(name, value))
		if err := one.ProduceSync(testContext(t), &kgo.Record{Topic: "t", Key: r.Key, Value: r.Value,
			Timestamp: r.Timestamp}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("with %s=%s: %v, want %v", name, value, err, want)
		}
		takeAway(name)
	}
	refused(&kgo.Record{Value: make([]byte, 4000)}, kerr.MessageTooLarge, "message.max.bytes", "2000")
	refused(&kgo.Record{Value: []byte("v"), Timestamp: time.Now().Add(-time.Hour)}, kerr.InvalidTimestamp, "log.message.timestamp.before.max.ms", "1000")
	refused(&kgo.Record{Value: []byte("v"), Timestamp: time.Now().Add(30 * time.Minute)}, kerr.InvalidTimestamp, "log.message.timestamp.after.max.ms", "1000")
	refused(&kgo.Record{Value: []byte("v")}, kerr.InvalidRecord, "log.cleanup.policy", "compact")

	// Files: each batch gets a segment of its own, and old segments are deleted.
	big := strings.Repeat("x", 700_000)
	alter(t, nodes, "", set("log.segment.bytes", "1048576"))
	p, _ := n.core.Load().partitions.Lookup("t", 0)
	for range 4 {
		produce(t, c, "t", 0, big)
	}
	if size := p.Size(); size < 4*700_000 {
		t.Fatalf("%d bytes", size)
	}
	alter(t, nodes, "", set("log.retention.bytes", "1"))
	poll.NoError(t, bound, func() error {
		if start := p.LogStart(); start < p.HighWatermark()-2 {
			return fmt.Errorf("the log starts at %d and ends at %d", start, p.HighWatermark())
		}
		return nil
	})
	takeAway("log.retention.bytes", "log.segment.bytes")

	// Background work that was disabled, or would have waited for an hour.
	if read := n.core.Load().scrubber.Stats().Bytes; read != 0 {
		t.Errorf("%d bytes were read back at rate 0", read)
	}
	alter(t, nodes, "", set(config.ScrubRate, "1000000000"))
	passes := func(more int64) {
		t.Helper()
		poll.NoError(t, bound, func() error {
			if s := n.core.Load().scrubber.Stats(); s.Passes < more || s.Bytes == 0 {
				return fmt.Errorf("%d passes, %d bytes", s.Passes, s.Bytes)
			}
			return nil
		})
	}
	passes(1)
	alter(t, nodes, "", set(config.ScrubInterval, "1"))
	passes(3)

	createTopics(t, c, 1, 1, "compacted")
	alter(t, nodes, "compacted", set("cleanup.policy", "compact"), set("segment.ms", "1"), set("min.cleanable.dirty.ratio", "0"))
	for i := range 20 {
		if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "compacted", Key: []byte("k"), Value: []byte(fmt.Sprint(i))}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	alter(t, nodes, "", set(config.CleanerBackoff, "1"))
	poll.NoError(t, bound, func() error {
		if s := n.core.Load().cleaner.Stats(); s.Records == 0 {
			return fmt.Errorf("nothing was compacted in %d passes", s.Passes)
		}
		return nil
	})
}

// At its start a node warns about configs in its configuration that have no effect.
func TestConfigsWithoutEffectAreToldOf(t *testing.T) {
	n := newTestNode(t, 1, func(c *config.Node) {
		c.Kafka = map[string]string{"min.insync.replicas": "2", "log.roll.jitter.ms": "5", "log.preallocate": "true"}
	})
	n.start()
	if said := n.log.String(); strings.Count(said, "has no effect") != 2 || !strings.Contains(said, "name=min.insync.replicas") ||
		!strings.Contains(said, "name=log.preallocate") {
		t.Errorf("it said\n%s", said)
	}
}
