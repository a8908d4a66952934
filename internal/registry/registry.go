// Package registry is a schema registry with Confluent's REST API. Its state is the topic _schemas,
// whose leader decides. An id means one schema for ever, and every node finds an answered one.
//
// A request takes these steps:
//
//  1. The node that the client has asked finds the route, and checks the client's permissions
//     (Registry.Serve). It answers from its cache only if the request names a schema by its id.
//  2. It makes sure that the topic is the registry's, and sends the request to the topic's leader.
//     While there is none, it waits: older clients take an error as final.
//  3. The leader parses and compares schemas without a lock. Then it decides under the lock, one
//     write at a time, and begins again if the subject has changed meanwhile.
//  4. The answer leaves the leader when a quorum has confirmed it (coord.Ask).
//  5. The first node removes from it what the client may not see.
//
// The package opens no port, and waits through package clock, so the simulator runs it.
package registry

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/transport"
)

const (
	// Method is the call by which a node sends a request to the leader.
	Method uint16 = 0x0c00
	// MaxBody bounds the body of a request, in bytes. JSON's escapes make a schema longer.
	MaxBody = 3 * schema.MaxText
	// Patience is how long a request waits for an answer of a leader.
	Patience = 25 * time.Second
	// tryTimeout bounds the wait for one leader, and maxPause the pause before the next try.
	tryTimeout, maxPause = 10 * time.Second, 200 * time.Millisecond
	// parsers is how many requests parse schemas at a time, which may take a hundred times the
	// memory of their texts.
	parsers = 2
)

// Config holds the dependencies of a Registry. All are required.
type Config struct {
	Node   int32
	Clock  clock.Clock
	Logger *slog.Logger
	Image  func() *metadata.Image
	// Claim keeps older nodes out, and creates the topic. It refuses one that lacks the mark.
	Claim func(ctx context.Context) error
	// Log is that of coord.Config.
	Log func(partition int32) (coord.Log, bool)
	// Leader returns the node that leads a Raft group, -1 if none is known.
	Leader func(raftGroup uint64) (node, epoch int32)
	// Call is transport.Client.Call.
	Call func(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
}

// Request is a request of the REST API. Path and Query have their escapes.
type Request struct {
	Method, Path, Query string
	Body                []byte
}

// Registry is a node's part of the registry. Every node has one, because each may lead the topic.
// It is safe for concurrent use.
type Registry struct {
	cfg     Config
	runtime *coord.Runtime
	parsing chan struct{} // has an element for each request that may begin to parse
	cache   cache

	begin  sync.Once // the loader runs from the first request on
	loader clock.Group
	ctx    context.Context
	cancel context.CancelFunc
}

// New returns a Registry, which does nothing until its first request.
func New(cfg Config) (r *Registry, err error) {
	r = &Registry{cfg: cfg, parsing: make(chan struct{}, parsers), loader: clock.Group{Clock: cfg.Clock}}
	for range parsers {
		r.parsing <- struct{}{}
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.runtime, err = coord.NewRuntime(coord.Config{
		Clock: cfg.Clock, Logger: cfg.Logger, Topic: metadata.SchemasTopic, Partitions: func() int32 { return 1 },
		Log: func(partition int32) (coord.Log, bool) {
			log, ok := cfg.Log(partition)
			return ownLog{log, r}, ok
		},
		New: func(s *coord.Shard) coord.State { return &state{shard: s, log: cfg.Log, catalog: catalog.New()} },
	})
	return r, err
}

// ownLog leads only while the topic is the registry's.
type ownLog struct {
	coord.Log
	r *Registry
}

// Leading implements coord.Log.
func (l ownLog) Leading() uint64 {
	if !l.r.topic().OfRegistry() {
		return 0
	}
	return l.Log.Leading()
}

func (r *Registry) topic() *metadata.Topic { return r.cfg.Image().Topics.At(metadata.SchemasTopic) }

// Wake is called when the topic or its leader may have changed. It does not block.
func (r *Registry) Wake() { r.runtime.Wake() }

// Close drops the state. Requests that wait for it go to the next leader.
func (r *Registry) Close() {
	r.cancel()
	r.begin.Do(func() {})
	r.loader.Wait()
}

// Serve returns the HTTP status and the body that answer a client's request. The caller must not
// change the body.
func (r *Registry) Serve(ctx context.Context, req Request, may Permissions) (status int, body []byte) {
	c, err := parseCall(req)
	if err == nil {
		err = may.check(c)
	}
	if err == nil {
		body, err = r.serve(ctx, c, may)
	}
	if err != nil {
		return refusalOf(err).Answer()
	}
	return 200, body
}

func (r *Registry) serve(ctx context.Context, c *call, may Permissions) ([]byte, error) {
	if c.route.fixed != "" {
		return []byte(c.route.fixed), nil
	}
	var key cacheKey
	if t := r.topic(); c.route.cached && t.OfRegistry() {
		key = cacheKey{t.ID, c.Path, c.Query}
		if a := r.cache.get(key, r.cfg.Clock.Now()); a != nil && may.readsAny(a.Subjects) {
			return a.Body, nil
		}
	}
	a, err := r.ask(ctx, c)
	if err != nil {
		return nil, err
	}
	if key.path != "" {
		r.cache.put(key, a, r.cfg.Clock.Now())
	}
	return may.shown(c, a)
}

// ask tries until a leader has answered.
func (r *Registry) ask(ctx context.Context, c *call) (*answer, error) {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, Patience)
	defer cancel()
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, maxPause) {
		a := r.try(ctx, c)
		switch {
		case a.Refusal != nil:
			return nil, a.Refusal
		case a.Again == "":
			return a, nil
		case a.Uncertain && c.Method == "DELETE": // another try could delete the next version
			return nil, refuse(timedOut, "the leader of %s has changed, and may have carried out the deletion: look before you repeat it", metadata.SchemasTopic)
		}
		if clock.Sleep(ctx, r.cfg.Clock, pause) != nil {
			return nil, refuse(timedOut, "no leader of %s has answered in time (%s): try again, or see chronik cluster status", metadata.SchemasTopic, a.Again)
		}
	}
}

func (r *Registry) try(ctx context.Context, c *call) *answer {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, tryTimeout)
	defer cancel()
	if err := r.cfg.Claim(ctx); err != nil {
		return failed(err, false)
	}
	leader := int32(-1)
	if t := r.topic(); t != nil {
		leader, _ = r.cfg.Leader(t.Partitions[0].Group)
	}
	switch leader {
	case -1:
		return &answer{Again: "none is known"}
	case r.cfg.Node:
		return r.lead(ctx, *c)
	}
	a := new(answer)
	body, err := r.cfg.Call(ctx, leader, Method, catalog.Marshal(c.Request))
	if err == nil {
		err = json.Unmarshal(body, a)
	}
	if err != nil {
		return failed(err, !errors.Is(err, transport.ErrPeerDown))
	}
	return a
}

// HandleCall answers a call of Method. The other node has checked the client's permissions.
func (r *Registry) HandleCall(ctx context.Context, body []byte) ([]byte, error) {
	var req Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	c, err := parseCall(req)
	if err != nil {
		return catalog.Marshal(failed(err, false)), nil
	}
	return catalog.Marshal(r.lead(ctx, *c)), nil
}

// load starts the loader, unless it runs.
func (r *Registry) load() {
	r.begin.Do(func() { r.loader.Go(func() { r.runtime.Run(r.ctx) }) })
}

// lead answers a request as the leader.
func (r *Registry) lead(ctx context.Context, c call) *answer {
	r.load()
	if r.cfg.Image().Recovering(metadata.SchemasTopic, 0) { // the floor of ids is not raised yet
		return failed(coord.ErrLoading, false)
	}
	if err := r.ctx.Err(); err != nil {
		return failed(err, false)
	}
	c.leader = &leader{r: r, ctx: ctx}
	for {
		result, err := c.route.handle(&c)
		if err == nil {
			return answerOf(result)
		}
		if !errors.Is(err, errChanged) || ctx.Err() != nil {
			return failed(err, c.leader.wrote.Load() || ctx.Err() != nil)
		}
	}
}
