package group

import (
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/cow"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/rebalances"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/coord/group/timelag"
	"github.com/chronik-go/chronik/internal/partition"
)

// Settings are Kafka's broker configs for groups.
type Settings struct {
	MinSessionTimeout     time.Duration // group.min.session.timeout.ms
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms
	MaxGroupSize          int           // group.max.size
	MaxOffsetMetadata     int           // offset.metadata.max.bytes
	OffsetsRetention      time.Duration // offsets.retention.minutes
	RetentionInterval     time.Duration // offsets.retention.check.interval.ms

	ConsumerSessionTimeout    time.Duration // group.consumer.session.timeout.ms
	ConsumerHeartbeatInterval time.Duration // group.consumer.heartbeat.interval.ms
	ConsumerMaxSize           int           // group.consumer.max.size
	ConsumerRegexRefresh      time.Duration // group.consumer.regex.refresh.interval.ms
	ConsumerUpgrade           bool          // group.consumer.migration.policy allows a classic group to become a consumer group
	ConsumerDowngrade         bool          // the policy allows a consumer group to become a classic group
	ConsumerAssignors         []string      // group.consumer.assignors, by name; the first is the default

	ShareMaxSize int // group.share.max.size
}

// DefaultSettings are Kafka's defaults.
func DefaultSettings() Settings {
	return Settings{
		MinSessionTimeout:     6 * time.Second,
		MaxSessionTimeout:     30 * time.Minute,
		InitialRebalanceDelay: 3 * time.Second,
		MaxGroupSize:          math.MaxInt32,
		MaxOffsetMetadata:     4096,
		OffsetsRetention:      7 * 24 * time.Hour,
		RetentionInterval:     10 * time.Minute,

		ConsumerSessionTimeout:    45 * time.Second,
		ConsumerHeartbeatInterval: 5 * time.Second,
		ConsumerMaxSize:           math.MaxInt32,
		ConsumerRegexRefresh:      10 * time.Minute,
		ConsumerUpgrade:           true,
		ConsumerDowngrade:         true,
		ConsumerAssignors:         []string{consumer.Uniform, consumer.Range},

		ShareMaxSize: 200,
	}
}

// Limits limit the memory that clients can make the coordinator use. Zero values get the defaults
// named here.
type Limits struct {
	// GroupsPerShard is the largest number of groups in one partition of __consumer_offsets;
	// default 20,000. Requests that would create more get ErrNotAvailable.
	GroupsPerShard int
	// GroupBytes is the largest size of the subscriptions of one group's members, for all their
	// protocols; default 16 MiB. Members that exceed it get ErrGroupFull.
	GroupBytes int
	// Bytes is about the most memory that all groups of this node may take: names, subscriptions,
	// assignments, offsets, and the structures that hold them; default 256 MiB. Requests that would
	// exceed it get ErrNotAvailable. Groups that the node loads are not limited.
	// Existing groups have a reserve beyond the limit (see headroom).
	Bytes int64
	// MemberIDs is the largest number of member ids that a group has assigned and that no member
	// has used yet. It also limits the requests that wait for a write of a consumer group. Default
	// 10,000.
	MemberIDs int
	// PendingOffsets is the approximate limit on the pending offsets of one open transaction, and also on those of all
	// open transactions in one group. Commits that would exceed it get ErrNotAvailable. Default 100,000.
	PendingOffsets int
	// LoadBytes is about how many bytes one step of loading reads; default 1 MiB.
	LoadBytes int
}

func (l *Limits) setDefaults() {
	defaults.Set(&l.GroupsPerShard, 20_000)
	defaults.Set(&l.GroupBytes, 16<<20)
	defaults.Set(&l.MemberIDs, 10_000)
	defaults.Set(&l.PendingOffsets, 100_000)
	defaults.Set(&l.LoadBytes, 1<<20)
	defaults.Set(&l.Bytes, 256<<20)
}

// Topic is the internal topic that has the state of all groups.
const Topic = metadata.OffsetsTopic

// Config configures a Coordinator. Fields for which no default is named are required.
type Config struct {
	Clock  clock.Clock
	Logger *slog.Logger // default: none
	// Partitions returns how many partitions __consumer_offsets has, 0 while it does not exist.
	Partitions func() int32
	// PartitionOf returns which of n partitions a group belongs to; default coord.PartitionOf. It
	// must be the same on all nodes of a cluster.
	PartitionOf func(group string, n int32) int32
	// Log returns this node's replica of a partition, false if it has none.
	Log func(partition int32) (coord.Log, bool)
	// Image returns the cluster's metadata, which has the topics that consumer groups can subscribe
	// to. nil: there are no topics.
	Image func() *metadata.Image
	// Read calls done once Image includes every change committed before the call, or with an error.
	// nil: Image is always up to date.
	Read func(done func(error))
	// HidesTopics reports whether ACLs may hide topics from some members. If it is nil, none are
	// hidden.
	HidesTopics func() bool
	// Join asks the coordinator of a transactional id whether a partition of __consumer_offsets
	// belongs to the producer's transaction. done is called once, on any goroutine, with the number
	// of that transaction or with an error, as in partition.ManagerConfig. nil: offsets can't be
	// committed in transactions.
	Join func(req partition.JoinRequest, done func(number int64, err error))
	// RecordRetention returns how long a topic keeps its records, or a negative time if that is unlimited. Its offsets
	// stay as long while there is room. nil: Settings.OffsetsRetention alone decides.
	RecordRetention func(topic string) time.Duration
	// NewID returns the unique part of a new member id.
	NewID    func() string
	Settings Settings // its fields have no defaults; see DefaultSettings
	// Consumer returns the current session timeout and heartbeat interval of a consumer group,
	// which can be configured for each group. It is called for every heartbeat. Default: those of
	// Settings.
	Consumer func(group string) (session, heartbeat time.Duration)
	// Share is the same for a share group. Default: Consumer.
	Share func(group string) (session, heartbeat time.Duration)
	// Streams returns the current configs of a streams group. Default: the timeouts of Consumer.
	Streams func(group string) streams.Settings
	// ChangeShares asks partition leaders to change a share group's state. done is called once, on any
	// goroutine and within a bounded time, with the outcome of each change. Default: all fail.
	ChangeShares func(call ShareCall, done func([]error))
	Limits       Limits
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Limits.setDefaults()

	if c.Consumer == nil {
		c.Consumer = func(string) (session, heartbeat time.Duration) {
			return c.Settings.ConsumerSessionTimeout, c.Settings.ConsumerHeartbeatInterval
		}
	}
	if c.Share == nil {
		c.Share = c.Consumer
	}
	if c.Streams == nil {
		c.Streams = func(id string) streams.Settings {
			session, heartbeat := c.Consumer(id)
			return streams.Settings{SessionTimeout: session, HeartbeatInterval: heartbeat, MaxSize: c.Settings.ConsumerMaxSize}
		}
	}

	if c.ChangeShares == nil {
		c.ChangeShares = func(call ShareCall, done func([]error)) {
			done(slices.Repeat([]error{ErrNotAvailable}, len(call.Changes)))
		}
	}
}

// Coordinator coordinates the groups whose partitions this node leads. It is safe for concurrent
// use.
//
// Its methods call their done function exactly once, from any goroutine and possibly before they
// return. done must not block.
type Coordinator struct {
	*coord.Runtime
	cfg        Config
	log        *slog.Logger
	usedBytes  atomic.Int64  // the result of Memory
	idleBytes  atomic.Int64  // the part of usedBytes that belongs to idle groups
	shareCalls atomic.Uint64 // the last ShareCall.Sequence
	rebalances *rebalances.History
	timeLags   timelag.Tracker

	memoryRejections, countRejections budget.Rejections

	topicsMu      sync.Mutex // guards image and clusterTopics
	image         *metadata.Image
	clusterTopics *consumer.Topics // the topics of image
}

// New returns a Coordinator. It works while Run runs, or a simulator calls Observe and Step.
func New(cfg Config) (*Coordinator, error) {
	if cfg.NewID == nil {
		return nil, errors.New("group: NewID is required")
	}
	cfg.setDefaults()

	c := &Coordinator{
		cfg:           cfg,
		log:           cfg.Logger,
		clusterTopics: consumer.NewTopics(1, nil),
		rebalances:    rebalances.New(cfg.Logger),
	}

	var err error
	c.Runtime, err = coord.NewRuntime(coord.Config{
		Clock:       cfg.Clock,
		Logger:      cfg.Logger,
		Topic:       Topic,
		Partitions:  cfg.Partitions,
		PartitionOf: cfg.PartitionOf,
		Log:         cfg.Log,
		New:         func(sh *coord.Shard) coord.State { return newShard(c, sh) },
		LoadBytes:   cfg.Limits.LoadBytes,
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// ask passes a request to the shard of its group. See coord.Ask.
func ask[T any](c *Coordinator, group string, done func(T, error), handle func(s *shard, done func(T, error))) {
	askRecent(c, group, 0, done, handle)
}

// askRecent is like ask, but the answer may be out of date by up to age. See coord.AskRecent.
func askRecent[T any](c *Coordinator, group string, age time.Duration, done func(T, error), handle func(s *shard, done func(T, error))) {
	coord.AskRecent(c.Runtime, group, age, done, func(st coord.State, done func(T, error)) {
		s := st.(*shard)
		handle(s, done)
		if g := s.groups[group]; g != nil {
			s.updateMemory(g)
		}
	})
}

// askError is like askRecent, for requests whose answer is only an error.
func askError(c *Coordinator, group string, age time.Duration, done func(error), handle func(s *shard, done func(error))) {
	askRecent(c, group, age, func(_ struct{}, err error) { done(err) }, func(s *shard, done func(struct{}, error)) {
		handle(s, func(err error) { done(struct{}{}, err) })
	})
}

// heartbeatAge is the maximum staleness of a heartbeat response. Members of a network-partitioned
// coordinator thus notice the failure before a new coordinator can expire their sessions, which last
// at least MinSessionTimeout.
func (c *Coordinator) heartbeatAge() time.Duration { return c.cfg.Settings.MinSessionTimeout / 2 }

// DropTopics deletes the offsets of deleted topics, which are given by id with their names. Offsets
// of a new topic with the same name are kept.
func (c *Coordinator) DropTopics(gone map[uuid.UUID]string) {
	if len(gone) == 0 {
		return
	}
	c.Each(func(st coord.State) { st.(*shard).dropTopics(gone) })
}

// OffsetBytes returns about how many bytes an answer with all offsets of a group takes, 0 if this
// node does not coordinate the group.
func (c *Coordinator) OffsetBytes(id string) (n int64) {
	ask(c, id, func(int64, error) {}, func(s *shard, _ func(int64, error)) {
		if g := s.groups[id]; g != nil {
			n = int64(g.offsetBytes)
		}
	})
	return n
}

// topics returns the topics of the cluster. Most new metadata images have the same topics as the previous image. In
// that case the result keeps its version, so that consumer groups do not evaluate their subscriptions again.
func (c *Coordinator) topics() *consumer.Topics {
	if c.cfg.Image == nil {
		return c.clusterTopics
	}

	img := c.cfg.Image()
	c.topicsMu.Lock()
	defer c.topicsMu.Unlock()
	if img == c.image {
		return c.clusterTopics
	}

	var before cow.Map[string, *metadata.Topic]
	if c.image != nil {
		before = c.image.Topics
	}
	c.image = img
	if haveSameTopics(before, img.Topics) {
		return c.clusterTopics
	}

	list := make([]consumer.Topic, 0, img.Topics.Len())
	for name, t := range img.Topics.All() {
		list = append(list, consumer.Topic{Name: name, ID: t.ID, Partitions: int32(len(t.Partitions))})
	}
	c.clusterTopics = consumer.NewTopics(c.clusterTopics.Version+1, list)
	return c.clusterTopics
}

// haveSameTopics reports whether two images have the same topics with the same partition counts. Their configs and
// replicas do not matter to consumer groups.
func haveSameTopics(a, b cow.Map[string, *metadata.Topic]) bool {
	for name := range cow.Changed(a, b) {
		x := a.At(name)
		y := b.At(name)
		if x == nil || y == nil || x.ID != y.ID || len(x.Partitions) != len(y.Partitions) {
			return false
		}
	}
	return true
}
