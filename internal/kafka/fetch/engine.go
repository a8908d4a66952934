package fetch

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Config configures an Engine.
type Config struct {
	// Memory limits the records that can't stay in a file until they are sent. Fetched counts the bytes of records that
	// are sent. Both are shared with ShareFetch.
	Memory  *capacity.RecordMemory
	Fetched prometheus.Counter
	// MaxWait bounds a long poll, and MaxBytes one response, even if the client asks for more.
	MaxWait  time.Duration
	MaxBytes int
	// Sessions bounds the number of fetch sessions, and SessionPartitions the total number of partitions in all
	// sessions.
	Sessions, SessionPartitions int
	// RackAware lets a consumer that names its rack read from a replica in that rack.
	RackAware bool
	// DownloadWait returns remote.fetch.max.wait.ms. It is nil for a node without object storage.
	DownloadWait func() time.Duration
}

// Engine answers the fetches of a node. It is safe for concurrent use.
type Engine struct {
	env      *request.Env
	cfg      Config
	sessions *sessionCache
	refusals refusals
	sizes    fetchSizes
	byRack   *localityBytes
}

// New returns an Engine, and registers its metrics.
func New(env *request.Env, cfg Config) (*Engine, error) {
	sessions := newSessionCache(env.Clock, cfg.Sessions, cfg.SessionPartitions)
	byRack := newLocalityBytes()
	if err := env.Register(sessions.sessionsGauge, sessions.partsGauge, byRack); err != nil {
		return nil, err
	}
	return &Engine{env: env, cfg: cfg, sessions: sessions, byRack: byRack}, nil
}

// Fetch answers a request of a client or of another node. It may wait for as long as the request
// allows. The caller must release the response.
func (e *Engine) Fetch(ctx context.Context, rc *request.Context, req *kmsg.FetchRequest) request.HeldResponse {
	resp := &fetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	p, kerror := e.sessions.plan(req)
	if kerror != nil {
		e.env.CountRefusal(rc, kerror)
		resp.ErrorCode = kerror.Code
		return resp
	}

	op := e.newOp(rc, req, p)
	op.run(ctx, p.parts)
	op.reportLeaderEnds()

	rc.Quota.Spend(quota.FetchRate, float64(op.bytes))
	op.respond(resp)
	return resp
}
