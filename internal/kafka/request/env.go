package request

import (
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/ratelog"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// Config configures an Env. Only Registerer, Waits and PeerCalls may be nil.
type Config struct {
	Partitions Partitions
	Controller Controller
	Cluster    Cluster
	Forwarder  proxy.Forwarder
	Guard      *access.Guard
	Clock      clock.Clock
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	Waits      *waits.Monitor
	// Draining is closed when the server stops. Long polls then answer at once.
	Draining <-chan struct{}
	// AnswerShape returns the wire layout of the responses of an API that nodes forward to each other.
	AnswerShape func(key int16) *wire.Shape
	// RealThreads is false in the simulator, where disk reads are not counted.
	RealThreads bool

	// RequestTimeout bounds requests that have no timeout of their own.
	RequestTimeout time.Duration
	// AnswerBytes bounds the memory of all large answers without records, and MaxAnswerBytes the memory of a single
	// answer.
	AnswerBytes, MaxAnswerBytes int
	// LeaderChangeAge is how long after a leader change this node forwards misdirected requests.
	LeaderChangeAge time.Duration
	// PeerCalls returns how many concurrent calls this node and each of its peers accept from another node. It must not
	// block. If it is nil, they accept transport.LeastCalls.
	PeerCalls func() int
	// ExpiredCertificates returns those of all nodes. It must not block, and may be nil.
	ExpiredCertificates func() []adminapi.ExpiredCertificate
}

// Env is what all requests to a node share: the node's view of the cluster, and the limits that hold
// for all of them together. It is safe for concurrent use.
type Env struct {
	Config
	// LeaderChanges says whether a leader change is recent. While it is, requests are forwarded to
	// the new leader.
	LeaderChanges proxy.LeaderChanges

	// These fields limit the bytes of large responses without records (answers.go). Answers is for responses to
	// clients, and PeerAnswers for responses to other nodes. Built is for responses that are already built and still
	// wait for one of the other two limits.
	Answers, PeerAnswers, Built *capacity.Limit
	// These fields limit the forwarded requests that may wait at other nodes for a long time (peer.go). GroupCalls
	// counts consumer group requests, which are mostly joins. Polls counts fetches, each of which has one long poll at
	// each node.
	GroupCalls, Polls CallLimit

	errors   *prometheus.CounterVec
	warnings func() *ratelog.Logger // made on first use, so that tests can replace Logger
}

// NewEnv returns an Env, and registers its metrics.
func NewEnv(cfg Config) (*Env, error) {
	responseWaits := cfg.Waits.Queue(waits.ResponseMemory)
	e := &Env{
		Config:        cfg,
		LeaderChanges: proxy.LeaderChanges{Clock: cfg.Clock, Age: cfg.LeaderChangeAge},
		Answers:       capacity.NewLimit(cfg.Clock, int64(cfg.AnswerBytes-cfg.AnswerBytes/4)).ReportTo(responseWaits),
		PeerAnswers:   capacity.NewLimit(cfg.Clock, int64(cfg.AnswerBytes/4)).ReportTo(responseWaits),
		Built:         capacity.NewLimit(cfg.Clock, config.ResponseBudget.Reserve(int64(cfg.AnswerBytes))),
		GroupCalls:    CallLimit{least: MaxGroupCalls, peerCalls: cfg.PeerCalls, waits: cfg.Waits.Queue(waits.ForwardedGroupRequests)},
		Polls:         CallLimit{least: MaxPolls, peerCalls: cfg.PeerCalls, waits: cfg.Waits.Queue(waits.ForwardedFetches)},
		errors:        prometheus.NewCounterVec(MetricOpts("errors_total", "Errors returned, by API and Kafka error."), []string{"api", "error"}),
	}
	e.warnings = sync.OnceValue(e.newWarningLogger)
	if err := e.Register(e.errors); err != nil {
		return nil, err
	}
	return e, nil
}
