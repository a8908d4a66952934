package produce

import (
	"crypto/rand"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition/backlog"
)

// connectionForwardBytes is where the limits of Limits.Connections begin. They grow while batches are written quickly.
const connectionForwardBytes = 2 << 20

// Stream.Reserve has an eighth of Config.ForwardBytes, and a connection may use a quarter of that.
const (
	lightStreamDivisor     = 8
	lightConnectionDivisor = 4 * lightStreamDivisor
)

// Config configures an Engine.
type Config struct {
	// Timeout bounds every request, even if the client allows more time.
	Timeout time.Duration
	// LeaderWait is how long batches wait for the next leader of their partition.
	LeaderWait time.Duration
	// PartitionBytes bounds the bytes of batches that this node forwards to one partition,
	// and ForwardBytes those that it forwards to one node. Those have a reserve of an eighth.
	PartitionBytes, ForwardBytes int
	// WaitingBytes bounds the total memory of the requests that wait in awaitQuota.
	WaitingBytes int
	// Transactions says whether the node accepts transactional batches.
	Transactions bool
	// Schemas is needed for topics with schema validation.
	Schemas Schemas
	// Remote is nil on a node without remote replication.
	Remote Remote
}

// Limits say how many batches may be under way, and for how long.
type Limits struct {
	// Connections bounds the bytes that each client connection has in flight to each other node.
	Connections *capacity.Adaptive
	// InFlight bounds the bytes of forwarded batches by Raft group, so that a slow partition can't fill a stream. The
	// batches of a partition that this node leads wait for its backlog instead.
	InFlight   *capacity.Adaptive
	Waiting    atomic.Int64        // the bytes of the requests that wait for a quota
	Leaderless proxy.LeaderChanges // while a change is recent, batches wait for the next leader
}

// Stream bounds the bytes of the batches that are forwarded to one node.
type Stream struct {
	Bytes   *capacity.Limit
	Reserve *capacity.Limit // for connections that forward few bytes
}

// batchOverhead is what a batch counts against the limits beyond the size of its records.
const batchOverhead = 512

// Engine handles the produced batches of a node. It is safe for concurrent use.
type Engine struct {
	// Limits may be changed only while no request is under way. Tests do that.
	Limits Limits

	env     *request.Env
	cfg     Config
	metrics metrics

	connIDs      atomic.Uint64 // starts at a random number, so that other nodes can tell this process from the one before it
	incarnations proxy.Incarnations
	forwarded    *proxy.Receiver
	heldBack     heldBackProducers

	streamsMu sync.Mutex
	streams   map[int32]*Stream // by destination node
}

type metrics struct {
	produced, forwarded, resent prometheus.Counter
	byCodec                     *codecBytes
}

// New returns an Engine, which must be closed, and registers its metrics.
func New(env *request.Env, cfg Config) (*Engine, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(request.MetricOpts(name, help))
	}

	partitions := semaphore.WindowConfig{
		Clock: env.Clock, Waits: env.Waits.Queue(waits.PartitionWrites),
		Start: backlog.StartBytes, Least: backlog.LeastBytes, Most: int64(cfg.PartitionBytes),
	}
	connections := semaphore.WindowConfig{
		Clock: env.Clock, Start: connectionForwardBytes, Least: connectionForwardBytes, Most: int64(cfg.ForwardBytes),
	}
	e := &Engine{
		env:       env,
		cfg:       cfg,
		streams:   map[int32]*Stream{},
		forwarded: proxy.NewReceiver(env.Clock),
		Limits: Limits{
			InFlight:    capacity.NewAdaptive(partitions),
			Connections: capacity.NewAdaptive(connections),
			Leaderless:  proxy.LeaderChanges{Clock: env.Clock, Age: cfg.LeaderWait, Lapse: failuresLapse},
		},
		metrics: metrics{
			produced: counter("produced_bytes_total", "Bytes of record batches received from clients."),
			byCodec:  newCodecBytes(),
			forwarded: counter("forwarded_batches_total", "Batches forwarded to their leader's node: "+
				"from clients with stale metadata, or behind a single endpoint (proxy mode)."),
			resent: counter("resent_batches_total", "Batches sent again because their leader had changed, or had no capacity."),
		},
	}
	if err := env.Register(e.metrics.produced, e.metrics.byCodec, e.metrics.forwarded, e.metrics.resent); err != nil {
		return nil, err
	}

	var seed [8]byte
	rand.Read(seed[:]) // never fails
	e.connIDs.Store(binary.BigEndian.Uint64(seed[:]))
	return e, nil
}

// Stream returns the limits of the stream to a node.
func (e *Engine) Stream(node int32) *Stream {
	e.streamsMu.Lock()
	defer e.streamsMu.Unlock()

	s := e.streams[node]
	if s == nil {
		limit := func(bytes int) *capacity.Limit {
			return capacity.NewLimit(e.env.Clock, int64(bytes)).ReportTo(e.env.Waits.Queue(waits.ForwardedWrites))
		}
		s = &Stream{Bytes: limit(e.cfg.ForwardBytes), Reserve: limit(e.cfg.ForwardBytes / lightStreamDivisor)}
		e.streams[node] = s
	}
	return s
}

// Close waits for the batches that other nodes have forwarded. Partitions must be closed after it.
func (e *Engine) Close() { e.forwarded.Close() }

// Conn is the state of one client's connection. Start must be called on one goroutine at a time.
type Conn struct {
	engine *Engine
	id     uint64
	opened time.Time

	// These fields are safe for concurrent use.
	routes         proxy.Routes
	forwarding     atomic.Int64 // the bytes of the batches in flight to other nodes
	unacknowledged atomic.Bool  // a request had acks=0

	pipeline pipeline

	// Only Start uses these fields.
	unknownParts unknownPartitions // partitions whose batches were rejected because of stale metadata
	produced     bool              // awaitQuota has run; later requests are throttled before they are read
	evicted      bool              // the connection is closing, and accepts no more batches (evict.go)
}

// Connect returns the state of a new connection.
func (e *Engine) Connect() *Conn {
	return &Conn{
		engine: e,
		id:     e.connIDs.Add(1),
		opened: e.env.Clock.Now(),
		routes: proxy.Routes{Clock: e.env.Clock, Incarnations: &e.incarnations},
	}
}
