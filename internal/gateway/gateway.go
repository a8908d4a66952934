package gateway

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/server"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

const (
	// maxWait bounds a long poll, and the wait for a quota.
	maxWait = 30 * time.Second
	// retryTimeout is how long a request waits for a leader, a coordinator or the schema registry.
	retryTimeout = 5 * time.Second
)

// retryBackoff is the pause between a request's attempts.
var retryBackoff = clock.Backoff{Min: 50 * time.Millisecond, Max: 500 * time.Millisecond}

// Config configures a Gateway. All fields but Waits and Spool are required.
type Config struct {
	Broker  server.Handler
	Cluster Cluster
	// LatestImage waits until this node has the cluster's present metadata.
	LatestImage func(context.Context) (*metadata.Image, error)
	Topics      Topics
	Registerer  prometheus.Registerer
	Waits       *waits.Monitor
	Spool       *spool.Spool
	// Clock gives records their timestamps, and resolves relative times.
	Clock clock.Clock
	// Ready returns nil while the node serves clients.
	Ready func() error
	// Registry serves a schema registry request with a client's permissions. Its errors are made by Refuse.
	Registry func(context.Context, auth.Connection, registry.Request) (status int, body []byte, err error)
	// MemoryLimit is the memory of the node in bytes, 0 if it is not known.
	MemoryLimit int64
	// Connections bounds the connections; 0 means config.HTTPConnections. Fewer may fit into the memory.
	Connections int
	// LargeHeaders says that each connection may hold config.LargeHeaderMemory more, so that fewer of them fit.
	LargeHeaders bool
}

// Cluster is the part of request.Cluster that the gateway needs.
type Cluster interface {
	Image() *metadata.Image
	Leader(raftGroup uint64) (node, epoch int32)
	Health() *health.Status
	Await(ctx context.Context, holds func() bool) error
}

// Topics validates batches before they are produced. The partitions validate them again.
type Topics interface {
	// MaxBatchBytes returns the topic's max.message.bytes.
	MaxBatchBytes(*metadata.Topic) int
	// Faults returns the first invalid records of a batch. It fails if the schema registry can't be asked.
	Faults(ctx context.Context, t *metadata.Topic, batch []byte) ([]partition.RecordError, error)
}

// Client is the sender of a request.
type Client struct {
	auth.Connection
	// Entered logs the client's authentication. It is called once for a connection, and may be nil.
	Entered func()
}

// Gateway answers HTTP requests. It is safe for concurrent use.
type Gateway struct {
	cfg      Config
	budget   *budget
	schemas  records.Cache
	waiting  waiters
	requests *prometheus.CounterVec

	running context.Context // ends with Drain
	drain   context.CancelFunc
	stay    atomic.Pointer[context.Context] // ends with Drain, and when this node becomes degraded or network-partitioned
	watcher sync.WaitGroup
	serving sync.RWMutex // Each request holds it for reading.
}

// New returns a Gateway. Drain and Wait end it.
func New(cfg Config) *Gateway {
	g := &Gateway{cfg: cfg}
	g.running, g.drain = context.WithCancel(context.Background())
	g.budget = newBudget(cfg.MemoryLimit, g.running.Done())
	g.schemas.Limit = g.budget.schemaBytes
	g.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "chronik_http_requests_total", Help: "HTTP gateway requests, by operation and status.",
	}, []string{"operation", "status"})
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	cfg.Registerer.MustRegister(g.requests,
		gauge("chronik_http_waiting_requests", "Streams and long polls of the HTTP gateway.", g.waiting.count),
		gauge("chronik_http_memory_bytes", "Memory used by request and response bodies in the HTTP gateway.", g.budget.inUse))
	sendAway := g.renewStay()
	g.watcher.Go(func() { g.watchHealth(sendAway) })
	return g
}

// MaxConnections returns how many connections fit into the memory limit.
func (g *Gateway) MaxConnections() int {
	return g.budget.maxConnections(cmp.Or(g.cfg.Connections, config.HTTPConnections), g.cfg.LargeHeaders)
}

// renewStay replaces stay, the context that bounds streams and long polls, and returns the function that cancels the
// new context.
func (g *Gateway) renewStay() context.CancelFunc {
	stay, end := context.WithCancel(g.running)
	g.stay.Store(&stay)
	return end
}

// watchHealth ends the waiting requests each time that this node becomes degraded or network-partitioned,
// because records may no longer reach it. Clients that reconnect are served.
func (g *Gateway) watchHealth(sendAway context.CancelFunc) {
	becomes := func(unhealthy bool) bool {
		return g.cfg.Cluster.Await(g.running, func() bool { return g.cfg.Cluster.Health().Unhealthy() == unhealthy }) == nil
	}
	for becomes(false) && becomes(true) {
		next := g.renewStay()
		sendAway()
		sendAway = next
	}
}

// Drain ends streams and long polls, and refuses new requests, because the node stops.
func (g *Gateway) Drain() { g.drain() }

// Wait waits for the requests under way. Call it after Drain.
func (g *Gateway) Wait() {
	g.serving.Lock()
	defer g.serving.Unlock()
	g.watcher.Wait()
}

// Serve answers a request that has come over conn. admit authenticates its sender, or returns an error made by
// Refuse. A read request calls admit again before each response or event.
func (g *Gateway) Serve(w http.ResponseWriter, r *http.Request, conn *Conn, admit func() (Client, error)) {
	g.serving.RLock()
	defer g.serving.RUnlock()
	x := &exchange{g: g, w: w, r: r, ctx: r.Context(), conn: conn, admit: admit, route: &noRoute}
	defer x.releaseMemory()
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if g.cfg.Cluster.Health().Unhealthy() { // The load balancer can then choose a healthy node.
		w.Header().Set("Connection", "close")
	}
	if err := x.serve(); err != nil {
		x.refuse(refusalOf(err))
	}
}
