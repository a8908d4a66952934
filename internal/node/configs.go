package node

import (
	"maps"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/version"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/sharefetch"
	"github.com/chronik-go/chronik/internal/partition"
)

// configs turns the configs in the metadata image into the types that the parts use. Partitions ask
// for their topic's configuration with every batch, so it is cached until a config of the topic, of
// this node or of all nodes changes.
type configs struct {
	cfg    *config.Node
	source metadata.Source
	static map[string]string
	// placeholders has the values that clients see in place of some in static.
	placeholders map[string]string
	// outdated is set from startup until the node's metadata image has caught up.
	outdated atomic.Bool
	// behind reports whether a peer has newer metadata than this node. A node that can't reach the leader of the
	// metadata stays behind, and may still lead partitions.
	behind func() bool

	mu              sync.RWMutex
	index           uint64            // of the latest image seen
	broker, cluster map[string]string // the broker configs of that image, from which the values in cache were made
	cache           map[uuid.UUID]cachedTopic
}

type cachedTopic struct {
	topic *metadata.Topic
	value partition.TopicConfig
}

func newConfigs(cfg *config.Node, source metadata.Source) *configs {
	static := cfg.Static()
	static[config.NodeVersion], static[config.NodePorts] = version.This().Exact(), config.FormatPorts(cfg.Ports())
	return &configs{
		cfg: cfg, source: source, static: static, placeholders: cfg.Placeholders(), cache: map[uuid.UUID]cachedTopic{},
		behind: func() bool { return false },
	}
}

// layers returns this node's broker configs by source: set for this node, set cluster-wide, and given at startup.
func layers(cfg *config.Node, static map[string]string, img *metadata.Image) config.Layers {
	return config.Layers{Broker: img.BrokerConfigs[cfg.ID()], Cluster: img.BrokerConfigs[-1], Static: static}
}

// topic returns a topic's current configuration, or the defaults if there is no such topic. While the image is
// not current, retention and producer expiry are disabled, because an operator may have changed them since.
func (c *configs) topic(name string) partition.TopicConfig {
	current := c.current() // checked first, so that the image read next is at least as new
	v := c.inImage(name)
	if !current {
		v.UncleanElections = false
		v.Segment.RetentionBytes, v.Tiering.Local.Bytes = -1, -1
		v.SyncWithin = 0
		v.ProducerExpiry = math.MaxInt64 // With 0, partitions would forget the ages of producers.
		v.Segment.RetentionAge, v.Tiering.Local.Age = -1, -1
	}
	return v
}

// shareNeeds implements partition.ManagerConfig.ShareNeeds.
func (c *configs) shareNeeds(group, topic string) partition.ShareNeeds {
	return sharefetch.Needs(c.source.Image(), group, topic)
}

// current reports whether the image has caught up with the metadata changes that this node knows of.
func (c *configs) current() bool { return !c.outdated.Load() && !c.behind() }

// inImage returns a topic's configuration according to the node's image, even if that image is outdated.
func (c *configs) inImage(name string) partition.TopicConfig {
	img := c.source.Image()
	t := img.Topics.At(name)
	if t == nil {
		return c.build(nil, img)
	}
	c.follow(img)
	c.mu.RLock()
	hit, ok := c.cache[t.ID]
	ok = ok && c.index == img.Index
	c.mu.RUnlock()
	if ok && hit.topic == t {
		return hit.value
	}
	v := c.build(t.Configs, img)
	if name == group.Topic || name == metadata.TransactionTopic || t.OfRegistry() {
		// Only coordinators write to these topics. A consumer group that subscribes to thousands of
		// topics is one large record. A transaction that has begun must be able to end.
		v.MaxMessageBytes = config.MaxBatchBytes
	}
	if name == metadata.SchemasTopic {
		// If a record were lost, the registry would reuse its schema id. The check is by name, because a follower may
		// receive the first record before the topic's config.RegistryMark.
		v.SyncWithin = 0
	}
	if v.ReadOnly = partition.MirrorRefusal(t.Mirror); v.ReadOnly != nil {
		v.Segment.RetentionBytes, v.Segment.RetentionAge = -1, -1 // A mirror follows its source's log start offset.
		v.SyncWithin = 0                                          // A promotion relies on committed records being synced.
	}
	c.keep(img, t, v)
	return v
}

// keep caches a topic's configuration, unless another goroutine has seen a later image meanwhile.
func (c *configs) keep(img *metadata.Image, t *metadata.Topic, v partition.TopicConfig) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index != img.Index {
		return
	}
	c.cache[t.ID] = cachedTopic{t, v}
	if len(c.cache) > 2*img.Topics.Len()+64 {
		for id := range c.cache {
			if img.TopicsByID.At(id) == nil {
				delete(c.cache, id)
			}
		}
	}
}

// follow empties the cache if img has other broker configs than the latest image seen. An older
// image changes nothing.
func (c *configs) follow(img *metadata.Image) {
	c.mu.RLock()
	current := c.index >= img.Index
	c.mu.RUnlock()
	if current {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index >= img.Index {
		return
	}
	l := layers(c.cfg, c.static, img)
	if !maps.Equal(l.Broker, c.broker) || !maps.Equal(l.Cluster, c.cluster) {
		clear(c.cache)
	}
	c.index, c.broker, c.cluster = img.Index, l.Broker, l.Cluster
}

func (c *configs) build(set map[string]string, img *metadata.Image) partition.TopicConfig {
	return partition.NewTopicConfig(set, layers(c.cfg, c.static, img))
}

// partitionLimits returns the limits of partitions, which are fixed until the node restarts.
func (c *Core) partitionLimits() partition.Limits {
	// Retention is only one task of a partition's periodic maintenance. So the maintenance interval follows the
	// retention check interval only within these bounds.
	const least, most = time.Second, time.Minute
	check := config.Milliseconds(c.configs.number(config.RetentionCheck))
	interval := min(max(check, least), most)
	partitionBytes, nodeBytes := c.cfg.PendingWrites()
	// Retention runs in the first maintenance pass after its interval has elapsed. That interval is shortened by half
	// a maintenance interval, so that a pass that comes slightly early does not delay retention by a whole round.
	return partition.Limits{
		MaintenanceInterval: interval, RetentionInterval: max(check-interval/2, 0), ProducerBytes: c.cfg.Limits.ProducerMemory,
		ScheduleBytes: c.cfg.Budget(config.JobScheduleBudget), RetryBytes: c.cfg.Budget(config.JobRetryBudget),
		WindowBytes: produceBytes(c.cfg), PartitionBytes: partitionBytes, NodeBytes: nodeBytes,
		DeferredBytes: c.cfg.Limits.WALMaxBytes / 4,
		BufferBytes:   min(c.cfg.Budget(config.WriteBufferBudget), c.cfg.Limits.WALMaxBytes*3/8),
	}
}

// millis turns milliseconds into a duration. It returns -1, which means without limit, if they are
// negative or more than a duration holds.
func millis(ms int64) time.Duration {
	if ms < 0 || ms > int64(1<<63-1)/int64(time.Millisecond) {
		return -1
	}
	return time.Duration(ms) * time.Millisecond
}

// partitions returns the default partition count for new topics.
func (c *configs) partitions() int32 {
	l := layers(c.cfg, c.static, c.source.Image())
	if n, err := strconv.ParseInt(l.BrokerValue("num.partitions"), 10, 32); err == nil && n > 0 {
		return int32(n)
	}
	return c.cfg.NumPartitions
}

// number returns the value of a numeric broker config in force.
func (c *configs) number(name string) int64 {
	return layers(c.cfg, c.static, c.source.Image()).BrokerNumber(name)
}

// messageBytes returns a topic's max.message.bytes as configured, without the higher limit that inImage applies to
// the coordinators' topics.
func (c *configs) messageBytes(topic string) int {
	img := c.source.Image()
	var set map[string]string
	if t := img.Topics.At(topic); t != nil {
		set = t.Configs
	}
	return int(layers(c.cfg, c.static, img).Topic(set).Int("max.message.bytes"))
}

// replication returns the default replication factor for new topics.
func (c *configs) replication() int16 { return c.cfg.Replication(len(c.source.Image().Nodes)) }
