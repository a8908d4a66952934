// Package registry is a schema registry with Confluent's REST API. Its state is the topic _schemas, whose leader
// handles all writes. An id is never reused for another schema, and every node can resolve an id once it has been
// returned to a client.
//
// A request takes these steps:
//
//  1. The node that receives the request finds the route, and authorizes the client (Registry.Serve). It answers from
//     its cache only if the request names a schema by its id.
//  2. It makes sure that the topic is the registry's, and sends the request to the topic's leader. While there is none,
//     it waits: older clients take an error as final.
//  3. The leader parses and compares schemas without a lock. Then it decides under the lock, one write at a time, and
//     begins again if the subject has changed meanwhile.
//  4. The leader responds once a quorum has confirmed it (coord.Ask).
//  5. The first node removes from it what the client may not see.
//
// What a write changes is decided by a function from the catalog to a decision, which does no I/O: see delete.go,
// register.go and settings.go.
//
// The package opens no port, and waits through package clock, so the simulator runs it.
//
// The catalog is the topic's content in memory, and the shard (coord.Shard) is the loaded partition whose lock guards
// it. A context is a namespace of subjects with its own ids. A live version is a version that is not soft-deleted. A
// schema's imports are the schemas that it references, directly or indirectly. A candidate is a posted schema that the
// leader is evaluating, and its basis is the state on which the outcome depends. A refusal is a final API error, which
// is not retried. A claim (guard.Claim) is a produced record's assertion that its schema is a version of a subject.
package registry

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// MaxBody bounds the body of a request, in bytes. JSON's escapes make a schema longer.
	MaxBody = 3 * schema.MaxText
	// RequestTimeout is how long a request waits for an answer of a leader.
	RequestTimeout = 25 * time.Second
	// attemptTimeout bounds the wait for one leader.
	attemptTimeout = 10 * time.Second
)

// retryBackoff is the pause between attempts.
var retryBackoff = clock.Backoff{Min: 2 * time.Millisecond, Max: 200 * time.Millisecond}

// Config holds the dependencies of a Registry. All are required.
type Config struct {
	Node   int32
	Clock  clock.Clock
	Logger *slog.Logger
	Waits  *waits.Monitor // may be nil
	Image  func() *metadata.Image
	// LatestImage returns an image that a quorum has confirmed.
	LatestImage func(context.Context) (*metadata.Image, error)
	// Claim creates the topic. It refuses a topic that is not marked as the registry's.
	Claim func(ctx context.Context) error
	// Log returns this node's log of a partition of the topic, as coord.Config.Log does.
	Log func(partition int32) (coord.Log, bool)
	// Leader returns the node that leads a Raft group, -1 if none is known.
	Leader func(raftGroup uint64) (node, epoch int32)
	// Peers reaches the other nodes.
	Peers rpc.Caller
	// Policy returns the ACLs in force, nil if they are off. Audit logs their decisions, and changes.
	Policy func() *auth.Policy
	Audit  *auth.Audit
	// MemoryLimit is the memory of the node in bytes, 0 if it is not known.
	MemoryLimit int64
}

// Request is a request of the REST API. Path and Query are still URL-encoded. Nodes of different releases exchange it,
// so its JSON may only get optional fields.
type Request struct {
	Method string `json:"Method"`
	Path   string `json:"Path"`
	Query  string `json:"Query"`
	Body   []byte `json:"Body"`
	// Client is set by Serve. It is nil in a node's own requests.
	Client *Client `json:"Client,omitempty"`
}

// Client tells the leader who has sent a request.
type Client struct {
	Principal auth.Principal   `json:"Principal"`
	Groups    []auth.Principal `json:"Groups,omitempty"`
	Host      netip.Addr       `json:"Host"`
	// Restricted says that ACLs apply.
	Restricted bool `json:"Restricted"`
}

// Registry is a node's part of the registry. Every node has one, because each may lead the topic.
// It is safe for concurrent use.
type Registry struct {
	cfg                       Config
	runtime                   *coord.Runtime
	smallParsers, largeParser Turns
	cache                     cache
	confirmedClaims           claimCache

	start             sync.Once // starts the loader with the first request
	startRevalidation sync.Once // starts the revalidation of cached claims with the first lookup
	workers           clock.Group
	ctx               context.Context
	cancel            context.CancelFunc
}

// New returns a Registry, which does nothing until its first request.
func New(cfg Config) (*Registry, error) {
	r := &Registry{
		cfg: cfg, workers: clock.Group{Clock: cfg.Clock},
		smallParsers: Turns{Clock: cfg.Clock, Waits: cfg.Waits, Total: smallParsers, PerUser: 1},
		largeParser:  Turns{Clock: cfg.Clock, Waits: cfg.Waits, Total: 1, PerUser: 1},
	}
	runtime, err := coord.NewRuntime(coord.Config{
		Clock:      cfg.Clock,
		Logger:     cfg.Logger,
		Topic:      metadata.SchemasTopic,
		Partitions: func() int32 { return 1 },
		Log: func(partition int32) (coord.Log, bool) {
			log, ok := cfg.Log(partition)
			return claimedLog{Log: log, registry: r}, ok
		},
		New: func(s *coord.Shard) coord.State { return &state{shard: s, log: cfg.Log, catalog: catalog.New()} },
	})
	if err != nil {
		return nil, err
	}
	r.runtime = runtime
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r, nil
}

// claimedLog is a log that leads only while the topic is marked as the registry's.
type claimedLog struct {
	coord.Log
	registry *Registry
}

// Leading implements coord.Log.
func (l claimedLog) Leading() uint64 {
	if !l.registry.topic().OfRegistry() {
		return 0
	}
	return l.Log.Leading()
}

// topic returns the topic _schemas, or nil.
func (r *Registry) topic() *metadata.Topic { return r.cfg.Image().Topics.At(metadata.SchemasTopic) }

// Wake is called when the topic or its leader may have changed. It does not block.
func (r *Registry) Wake() { r.runtime.Wake() }

// Close drops the state. Requests that wait for it go to the next leader.
func (r *Registry) Close() {
	r.cancel()
	r.start.Do(func() {}) // No request can start the loader from now on.
	r.startRevalidation.Do(func() {})
	r.workers.Wait()
}

// Serve returns the HTTP status and the body that answer a client's request. The caller must not
// change the body.
func (r *Registry) Serve(ctx context.Context, req Request, may Permissions) (status int, body []byte) {
	body, err := r.serve(ctx, req, may)
	if err != nil {
		return refusalOf(err).Answer()
	}
	return 200, body
}

func (r *Registry) serve(ctx context.Context, req Request, may Permissions) ([]byte, error) {
	if req.Method == verifyMethod {
		return nil, refuse(badMethod, "the registry has no endpoint with the method %s", req.Method)
	}
	if req.Method == "HEAD" {
		req.Method = "GET" // The HTTP server drops the body.
	}
	req.Client = &Client{Principal: may.Principal, Groups: may.Groups, Host: may.Host, Restricted: may.Policy != nil}
	c, err := admit(req, may)
	if err != nil {
		return nil, err
	}
	if c.route.fixed != "" {
		return []byte(c.route.fixed), nil
	}
	key, cacheable := r.cacheKeyOf(c)
	if cacheable {
		// A refusal never comes from the cache, because more subjects may have the schema by now.
		if a := r.cache.get(key, r.cfg.Clock.Now()); a != nil && may.readsAny(a.Subjects) {
			return a.Body, nil
		}
	}
	r.announce(c)
	a, err := r.askLeader(ctx, c)
	r.logChange(c, a, err)
	if err != nil {
		return nil, err
	}
	if cacheable && c.isFinal(a) {
		r.cache.put(key, a, r.cfg.Clock.Now())
	}
	return may.visible(a, c.query)
}

// cacheKeyOf returns the key of a request in the cache. ok is false if its answer is not cached.
func (r *Registry) cacheKeyOf(c *call) (key cacheKey, ok bool) {
	topic := r.topic()
	// A resolved schema shows its imports, which not every client may read.
	if !c.route.cached || !topic.OfRegistry() || c.query.Get("format") == resolved {
		return cacheKey{}, false
	}
	return cacheKey{topic: topic.ID, path: c.Path, query: c.Query}, true
}

// askLeader repeats a request until a leader has answered it, for at most RequestTimeout.
func (r *Registry) askLeader(ctx context.Context, c *call) (*answer, error) {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, RequestTimeout)
	defer cancel()
	var busy error
	for backoff := retryBackoff.Min; ; backoff = retryBackoff.Next(backoff) {
		a := r.attempt(ctx, c)
		c.uncertain = c.uncertain || a.Uncertain
		retry, err := decideRetry(a, c.Method)
		if err != nil {
			return nil, err
		}
		if !retry {
			return a, nil
		}
		if a.Busy {
			busy = refuse(timedOut, "%s", a.RetryReason)
		}
		if err := clock.Sleep(ctx, r.cfg.Clock, backoff); err != nil {
			return nil, cmp.Or(busy, refuse(timedOut,
				"no leader of %s has answered in time (%s): try again, or see chronik cluster status",
				metadata.SchemasTopic, a.RetryReason))
		}
	}
}

// attempt sends a request to the node that leads the topic at present, which may be this one.
func (r *Registry) attempt(ctx context.Context, c *call) *answer {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, attemptTimeout)
	defer cancel()
	if err := r.cfg.Claim(ctx); err != nil {
		return failed(err, false)
	}
	node := r.leaderNode()
	switch node {
	case -1:
		return &answer{RetryReason: "none is known"}
	case r.cfg.Node:
		return r.serveAsLeader(ctx, *c) // The endpoint would parse the request again.
	}
	a, err := r.endpoint().Call(ctx, node, c.Request)
	if err != nil {
		mayHaveArrived := !errors.Is(err, transport.ErrPeerDown)
		return failed(err, mayHaveArrived)
	}
	return &a
}

// leaderNode returns the node that leads the topic, -1 if none is known.
func (r *Registry) leaderNode() int32 {
	topic := r.topic()
	if topic == nil {
		return -1
	}
	node, _ := r.cfg.Leader(topic.Partitions[0].Group)
	return node
}

// endpoint returns the RPC that forwards requests to the leader. Its JSON does not escape HTML, because the items of a
// list are passed to the client unchanged.
func (r *Registry) endpoint() rpc.Endpoint[Request, answer] {
	return rpc.Endpoint[Request, answer]{
		Method: rpc.MethodRegistry, Node: r.cfg.Node, Peers: r.cfg.Peers, Serve: r.serveForwarded, KeepHTML: true,
	}
}

// Register has the registry answer the requests that other nodes forward.
func (r *Registry) Register(m *rpc.Mux) { r.endpoint().Register(m) }

// serveForwarded answers a request of another node, which has checked the client's permissions.
func (r *Registry) serveForwarded(ctx context.Context, req Request) (answer, error) {
	c, err := parseCall(req)
	if err != nil {
		return *failed(err, false), nil
	}
	return *r.serveAsLeader(ctx, *c), nil
}

// startLoader starts the goroutine that loads the topic whenever this node leads it, unless it runs
// already.
func (r *Registry) startLoader() {
	r.start.Do(func() { r.workers.Go(func() { r.runtime.Run(r.ctx) }) })
}
