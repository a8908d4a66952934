package broker

import (
	"errors"
	"sync"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/fetch"
	"github.com/chronik-go/chronik/internal/kafka/produce"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/sharefetch"
)

// Broker answers Kafka requests. It is safe for concurrent use by many connections.
//
// It holds the parts that the handlers of the APIs work with. New sets them, and each part guards its own state.
type Broker struct {
	cfg      Config
	metrics  *metrics
	draining drainState

	// What all requests share. Handlers reach the cluster through env, not through cfg.
	guard   *access.Guard
	env     *request.Env
	clients *clientAccounts

	connections connections

	// The engines do the work of Produce, of Fetch, and of ShareFetch and ShareAcknowledge.
	produce *produce.Engine
	fetches *fetch.Engine
	shares  *sharefetch.Engine

	// These describe the cluster.
	view        *clusterView
	front       *frontBroker
	missing     *missingLeaders
	nodeConfigs *nodeConfigs
	health      *healthReporter

	// These serve groups and transactions.
	coordinators *coordinators
	router       *coordinatorRouter
	producerIDs  *producerIDs
	joiner       *transactionJoiner
	markers      *markerWriter
	txnCalls     *request.Background // owns the goroutines of joiner and markers

	// These serve admin requests.
	authorizer  *authorizer
	propagation *propagation
	configs     *configEditor
	elector     *elector

	// Limits of the bytes that requests hold.
	fetchHeld      *capacity.RecordMemory // the records of Fetch and ShareFetch responses that are not in files
	decoded        *capacity.Limit        // large requests, other than fetches
	decodedFetches *capacity.Limit        // large Fetch requests

	// Limits of the number of requests.
	lists   *capacity.Limit // ListGroups and ListTransactions requests that wait for a quorum (listHere)
	matches *capacity.Limit // ListTransactions requests that are matching a pattern
	// longLists admits the one ListTransactions request that may build a long list.
	longLists *capacity.Limit
}

// New checks cfg, sets defaults and registers metrics.
func New(cfg Config) (*Broker, error) {
	if cfg.Partitions == nil || cfg.Controller == nil || cfg.Cluster == nil || cfg.Forwarder == nil {
		return nil, errors.New("broker: Partitions, Controller, Cluster and Forwarder are required")
	}
	setDefaults(&cfg)

	adminWaits := cfg.Waits.Queue(waits.AdminRequests)
	b := &Broker{
		cfg:      cfg,
		draining: drainState{ch: make(chan struct{})},
		txnCalls: request.NewBackground(cfg.Clock),
		clients:  newClientAccounts(cfg.Clock, adminWaits),

		fetchHeld: capacity.NewRecordMemory(cfg.Clock, int64(cfg.FetchHeldBytes), cfg.Waits.Queue(waits.FetchMemory)),
		decoded:   capacity.NewLimit(cfg.Clock, int64(cfg.DecodedBytes)).ReportTo(cfg.Waits.Queue(waits.DecodedMemory)),
		decodedFetches: capacity.NewLimit(cfg.Clock, config.DecodedBudget.Reserve(int64(cfg.DecodedBytes))).
			ReportTo(cfg.Waits.Queue(waits.DecodedMemory)),
		lists:     capacity.NewLimit(cfg.Clock, maxLists).ReportTo(adminWaits),
		matches:   capacity.NewLimit(cfg.Clock, maxMatches).ReportTo(adminWaits),
		longLists: capacity.NewLimit(cfg.Clock, 1).ReportTo(adminWaits),
	}

	// env needs the guard, so the guard's callbacks look up env and nodeConfigs only when they are called.
	b.guard = access.New(access.Config{
		Clock: cfg.Clock, Logger: cfg.Logger, Audit: cfg.Audit, Image: b.image, Waits: cfg.Waits,
		ConfigLayers: func(img *metadata.Image) config.Layers { return b.nodeConfigs.configLayers(img) },
		Tokens:       cfg.Tokens, Kerberos: cfg.Kerberos, Confirm: cfg.Confirm, PermissionAge: cfg.PermissionAge, Draining: b.draining.ch,
		Degraded: func() bool { return b.env.Cluster.Health().Unhealthy() },
	})

	var err error
	b.env, err = request.NewEnv(request.Config{
		Partitions: cfg.Partitions, Controller: cfg.Controller, Cluster: cfg.Cluster, Forwarder: cfg.Forwarder,
		Guard: b.guard, Clock: cfg.Clock, Logger: cfg.Logger, Registerer: cfg.Registerer, Waits: cfg.Waits,
		Draining: b.draining.ch, AnswerShape: answerShape, RequestTimeout: cfg.RequestTimeout, RealThreads: cfg.RealThreads,
		AnswerBytes: cfg.AnswerBytes, MaxAnswerBytes: cfg.MaxAnswerBytes, LeaderChangeAge: cfg.LeaderChangeAge, PeerCalls: cfg.PeerCalls,
		ExpiredCertificates: cfg.ExpiredCertificates,
	})
	if err != nil {
		return nil, err
	}

	b.metrics, err = newMetrics(b.env)
	if err != nil {
		return nil, err
	}

	b.buildParts()
	if err := b.startEngines(); err != nil {
		return nil, err
	}
	return b, nil
}

// buildParts creates the parts of the broker, each after those that it depends on.
func (b *Broker) buildParts() {
	cfg := &b.cfg
	env := b.env

	b.view = &clusterView{env: env}
	b.front = &frontBroker{env: env}
	b.missing = &missingLeaders{env: env, view: b.view, maxWait: cfg.AutoCreateWait}
	b.nodeConfigs = &nodeConfigs{env: env}
	b.health = &healthReporter{
		env: env, guard: b.guard, nodeConfigs: b.nodeConfigs,
		clocks: cfg.Clocks,
	}

	b.coordinators = &coordinators{
		env: env, view: b.view,
		groups: cfg.Groups, offsetsTopic: cfg.OffsetsTopic,
		transactions: cfg.Transactions, transactionsTopic: cfg.TransactionsTopic,
	}
	b.router = &coordinatorRouter{env: env, guard: b.guard, coordinators: b.coordinators}
	b.producerIDs = newProducerIDs(env)
	b.joiner = &transactionJoiner{env: env, coordinators: b.coordinators, background: b.txnCalls}
	b.markers = &markerWriter{env: env, groups: cfg.Groups, background: b.txnCalls, queues: map[int32]*endQueue{}}

	b.authorizer = &authorizer{env: env, guard: b.guard, audit: cfg.Audit, nodeConfigs: b.nodeConfigs}
	b.propagation = &propagation{env: env}
	b.configs = &configEditor{
		env: env, guard: b.guard, audit: cfg.Audit, authorizer: b.authorizer,
		front: b.front, nodeConfigs: b.nodeConfigs, propagation: b.propagation,
		dlq: &dlqAuthorizer{env: env, guard: b.guard, coordinators: b.coordinators},
	}
	b.elector = &elector{
		env: env, view: b.view, nodeConfigs: b.nodeConfigs,
		actions: cfg.Elections, attemptTimeout: cfg.LeaderWait,
		clusterWide: capacity.NewLimit(cfg.Clock, maxElections).ReportTo(cfg.Waits.Queue(waits.AdminRequests)),
	}
}

// waitingShare is the part of Config.DecodedBytes that Produce requests may hold while they wait for
// a quota: a quarter.
const waitingShare = 4

// startEngines gives each engine its part of the configuration.
func (b *Broker) startEngines() (err error) {
	cfg := &b.cfg
	b.produce, err = produce.New(b.env, produce.Config{
		Timeout: cfg.ProduceTimeout, LeaderWait: cfg.LeaderWait,
		PartitionBytes: cfg.ProduceBytes, ForwardBytes: cfg.ForwardBytes, WaitingBytes: cfg.DecodedBytes / waitingShare,
		Transactions: cfg.Transactions != nil, Schemas: cfg.Schemas, Remote: cfg.Remote,
	})
	if err != nil {
		return err
	}

	fetchConfig := fetch.Config{
		Memory: b.fetchHeld, Fetched: b.metrics.fetched,
		MaxWait: cfg.MaxFetchWait, MaxBytes: cfg.MaxFetchBytes,
		Sessions: cfg.FetchSessions, SessionPartitions: cfg.FetchSessionPartitions,
		RackAware: cfg.RackAware,
	}
	if cfg.Backups != nil {
		fetchConfig.DownloadWait = cfg.DownloadWait
	}
	b.fetches, err = fetch.New(b.env, fetchConfig)
	if err != nil {
		return err
	}

	b.shares = sharefetch.New(b.env, sharefetch.Config{
		Memory: b.fetchHeld, Fetched: b.metrics.fetched,
		MaxWait: cfg.MaxFetchWait, Sessions: cfg.ShareSessions, SessionPartitions: cfg.FetchSessionPartitions,
		ConfigLayers: b.nodeConfigs.configLayers, OffsetsPartition: b.coordinators.offsetsPartition, Produce: b.produce.ProduceOwn,
	})
	return nil
}

// Shares returns the engine that serves share fetches and acknowledgements.
func (b *Broker) Shares() *sharefetch.Engine { return b.shares }

// image returns this node's current metadata.
func (b *Broker) image() *metadata.Image { return b.env.Cluster.Image() }

// drainState has a channel that is closed when the server stops.
type drainState struct {
	ch   chan struct{}
	once sync.Once
}

// Drain makes long polls answer at once, because the server stops. It may be called twice.
func (b *Broker) Drain() { b.draining.once.Do(func() { close(b.draining.ch) }) }

// Close waits for the batches that other nodes have forwarded, and for the broker's background
// work. Partitions must be closed after it.
func (b *Broker) Close() {
	b.guard.Close()
	b.txnCalls.Close()
	b.shares.Close()
	b.produce.Close()
	b.cfg.Audit.Flush()
}
