package remote

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Limits are the sizes, in bytes, and the times of remote replication.
type Limits struct {
	// An object is closed after GatherTime, or at ObjectBytes.
	GatherTime  time.Duration
	ObjectBytes int64
	// UploadCost and DownloadCost are the bytes whose traffic between zones costs as much as one request. Records are
	// replicated directly if that is cheaper.
	UploadCost, DownloadCost int64
	// After FutileTime without an object that is worth them, small requests are not held for RestTime.
	FutileTime, RestTime time.Duration
	// UploadTime bounds an upload, and TransferTime the upload and the downloads together.
	UploadTime, TransferTime time.Duration
	// StragglerTime is how long an object waits for further followers once one has confirmed.
	StragglerTime time.Duration
	// OfferTime is how long a leader relies on a confirmation. A follower keeps an unused section for KeepTime, which
	// must be longer.
	OfferTime, KeepTime time.Duration
	// ProbeInterval is the time between probes while something fails, and IdleProbeInterval otherwise.
	ProbeInterval, IdleProbeInterval time.Duration
	// SweepInterval is the least time between a failed upload or deletion, and the next attempt to delete its object.
	SweepInterval time.Duration
}

// DefaultLimits suit S3, where an upload takes about 200 ms and a download about 100 ms. docs/cost.md has its prices.
var DefaultLimits = Limits{
	GatherTime: 250 * time.Millisecond, ObjectBytes: 8 << 20, UploadCost: 250_000, DownloadCost: 20_000,
	FutileTime: 2 * time.Second, RestTime: 15 * time.Second,
	UploadTime: 750 * time.Millisecond, TransferTime: time.Second, StragglerTime: 200 * time.Millisecond,
	OfferTime: 3 * time.Second, KeepTime: 5 * time.Second,
	ProbeInterval: time.Second, IdleProbeInterval: time.Minute, SweepInterval: 15 * time.Second,
}

// Config configures a Service. All fields are required.
type Config struct {
	Node   int32
	Clock  clock.Clock
	Logger *slog.Logger
	// Store gets one attempt for each request, because direct replication is the retry.
	Store objstore.Store
	Peers rpc.Caller
	// Followers returns the nodes that should get a Raft group's records through the bucket at the moment.
	Followers func(raftGroup uint64) []int32
	// Applies reports whether a Raft group's topic has remote replication, and the node is in another rack.
	Applies func(raftGroup uint64, node int32) bool
	// Live reports whether a node can be reached.
	Live func(node int32) bool
	// UploadMemory bounds the bytes of the records and objects that this node has for its followers, and DownloadMemory
	// those of the sections that it has downloaded. Records that do not fit are replicated directly.
	UploadMemory, DownloadMemory int64
	Limits                       Limits
}

// Counters only rise. They may be read at any time.
type Counters struct {
	// BucketBytes and DirectBytes are the bytes of entries that were sent to followers to which Config.Applies, as
	// references and in full.
	BucketBytes, DirectBytes atomic.Int64
	// Uploads and Downloads count requests, including probes. Failures counts those that have failed or timed out.
	Uploads, Downloads, Failures atomic.Int64
	// Traffic is the number of bytes that were uploaded or downloaded.
	Traffic atomic.Int64
}

// Service is one node's part in remote replication, as a leader and as a follower. It is safe for concurrent use.
type Service struct {
	Counters Counters

	cfg      Config
	announce rpc.Endpoint[announcement, struct{}]
	lastID   atomic.Uint64
	memory   *semaphore.Semaphore // Config.UploadMemory
	wake     chan struct{}        // makes Run look at the queue and at what expires

	health    health
	offers    offers
	downloads downloads
	leftovers leftovers

	mu sync.Mutex
	// queue has the objects that are not released yet, the oldest first. Only the last one can be open.
	queue   []*object
	rest    rest
	stopped bool
}

// New returns a service, which holds no batch until Run has found the bucket to work.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, memory: semaphore.New(cfg.UploadMemory), wake: make(chan struct{}, 1)}
	s.announce = rpc.Endpoint[announcement, struct{}]{Method: rpc.MethodAnnounce, Node: cfg.Node, Peers: cfg.Peers, Serve: s.download}
	s.lastID.Store(uint64(cfg.Clock.Now().UnixNano())) // An earlier process has used lower ids.
	s.health.init(cfg.Logger)
	s.offers.pending = map[link][]offer{}
	s.downloads.init(cfg.DownloadMemory)
	return s
}

// Run moves the held batches on until ctx ends. It then releases them all, waits for its requests to the bucket,
// and deletes the objects that are left.
func (s *Service) Run(ctx context.Context) {
	tasks := clock.Group{Clock: s.cfg.Clock}
	tasks.Go(func() { s.probeRegularly(ctx) })
	tasks.Go(func() { s.sweepRegularly(ctx) })

	for ctx.Err() == nil {
		for _, o := range s.closeDue() {
			tasks.Go(func() { s.transfer(ctx, o) })
		}
		s.releaseDue()
		s.await(ctx)
	}

	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.releaseDue()

	tasks.Wait()
	s.sweepAtStop(ctx)
}

// await drops what has expired, and waits until something may be due.
func (s *Service) await(ctx context.Context) {
	now := s.cfg.Clock.Now()
	due := earliest(s.nextDue(), s.offers.expire(now))
	due = earliest(due, s.downloads.expire(now))
	if due.IsZero() {
		clock.Select(s.cfg.Clock, s.wake, ctx.Done())
		return
	}

	expired, stop := clock.After(s.cfg.Clock, due.Sub(now))
	defer stop()
	clock.Select(s.cfg.Clock, s.wake, expired, ctx.Done())
}

// earliest returns the earlier of two times, of which the zero time stands for never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (s *Service) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default: // A signal is pending.
	}
}
