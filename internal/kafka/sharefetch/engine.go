package sharefetch

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// Config configures an Engine. All fields are required.
type Config struct {
	// Memory bounds the bytes of records in answers that have not been sent, and Fetched counts them.
	// Both are shared with Fetch.
	Memory  *capacity.RecordMemory
	Fetched prometheus.Counter
	// MaxWait bounds a long poll.
	MaxWait time.Duration
	// Sessions bounds the number of sessions while group.share.max.share.sessions is not set.
	Sessions int
	// SessionPartitions bounds the number of partitions in all sessions together.
	SessionPartitions int

	// ConfigLayers returns the broker configs that apply on this node according to the given metadata.
	ConfigLayers func(*metadata.Image) config.Layers
	// OffsetsPartition returns the partition of __consumer_offsets that has a group, nil if there is
	// no such topic.
	OffsetsPartition func(img *metadata.Image, group string) *metadata.Partition
	// Produce sends a batch of dead-letter records to the leader of a Raft group. Unless it returns an
	// error, it calls done once.
	Produce func(raftGroup uint64, records []byte, done func(proxy.Outcome)) error
}

// Engine serves the share fetches and acknowledgements of a node. It is safe for concurrent use.
type Engine struct {
	env      *request.Env
	cfg      Config
	tasks    *request.Background
	configs  request.PerImage[*sync.Map] // *shareConfig by group; under "" for groups without configs
	sessions shareSessions
	refusals sessionRefusals
	dlq      deadLetters
	health   queueHealth
	dropFile dropsFile
}

// New returns an Engine, which must be closed.
func New(env *request.Env, cfg Config) *Engine {
	e := &Engine{env: env, cfg: cfg, tasks: request.NewBackground(env.Clock)}
	e.sessions.all = map[sessionKey]*shareSession{}
	e.sessions.freed = make(chan struct{}, 1)
	e.sessions.opened = uint32(env.Clock.Now().UnixMicro())
	e.sessions.byConn = map[*access.Session][]*shareSession{}
	e.dlq.Engine = e
	e.dlq.listed = map[deadLetterJob]bool{}
	e.dlq.refused = map[deadLetterJob]dlqConfigError{}
	return e
}

// Close ends the work that belongs to no request, and waits for it.
func (e *Engine) Close() { e.tasks.Close() }

// shareConfig has the configs in force for a share group.
type shareConfig struct {
	share.Settings
	config.Values
	renew       bool
	maxSessions int

	// These say which defaults of adminapi.IsWorker apply.
	keepsFailed, defaultIsolation, defaultReset bool
}

func (e *Engine) config(img *metadata.Image, id string) *shareConfig {
	known := e.configs.Of(img, func() *sync.Map { return &sync.Map{} })
	set := img.GroupConfigs.At(id)
	if len(set) == 0 {
		id = ""
	}
	if c, ok := known.Load(id); ok {
		return c.(*shareConfig)
	}
	l := e.cfg.ConfigLayers(img)
	v := l.Group(set)
	c := &shareConfig{
		Values:      v,
		renew:       v.Bool(config.ShareRenew),
		maxSessions: e.maxSessions(l),

		keepsFailed:      v.String(config.DeadLetterTopic) == "" && set[config.ShareDeliveryLimit] == "",
		defaultIsolation: set[config.ShareIsolation] == "",
		defaultReset:     set[config.ShareOffsetReset] == "",

		Settings: share.Settings{
			LockDuration:  v.Duration(config.ShareLockDuration),
			DeliveryLimit: int16(v.Int(config.ShareDeliveryLimit)),
			MaxLocks:      v.Int(config.ShareMaxLocks),
			Delay:         v.Duration(config.ShareRedeliveryDelay),
			Committed:     v.String(config.ShareIsolation) == "read_committed",
			Rules:         rulesOf(v),
		},
	}
	known.Store(id, c)
	return c
}

func (e *Engine) settings(id string) share.Settings {
	return e.config(e.env.Cluster.Image(), id).Settings
}

// Timeouts implements group.Config.Share. It returns the session timeout and the heartbeat interval of a share group.
func (e *Engine) Timeouts(id string) (session, heartbeat time.Duration) {
	c := e.config(e.env.Cluster.Image(), id)
	return c.Duration(config.ShareSessionTimeout), c.Duration(config.ShareHeartbeatInterval)
}

// replica returns this node's replica in a Raft group, or nil.
func (e *Engine) replica(raftGroup uint64) *partition.Partition {
	p, _ := e.env.Partitions.Replica(raftGroup)
	local, _ := p.(*partition.Partition)
	return local
}

// maxSessions returns the limit on the node's share sessions.
func (e *Engine) maxSessions(l config.Layers) int {
	if l.IsSet(config.ShareMaxSessions) {
		return int(l.BrokerNumber(config.ShareMaxSessions))
	}
	return e.cfg.Sessions
}
