// Package backup runs the cluster-wide tasks in object storage: it claims the bucket, saves the metadata, takes
// backups, deletes the objects of deleted topics, and restores clusters and topics. The controller's node runs them.
// All state is in the bucket, so a backup survives the loss of any nodes.
//
// An image is a snapshot of the cluster's metadata. A list (objformat.List) is a partition's index of its objects,
// which are stored under a key prefix called its folder. A pin is a copy of a list that protects the listed objects
// from garbage collection (sweeps). A backup consists of one pin per partition, and a manifest that holds an image and
// names the pins. The newest state is the latest image and the latest lists in the bucket; it can be restored like a
// backup.
//
// A round is one try at pinning all partitions at one point in time. During a round the nodes briefly pause their
// writes (a hold), and each leader records the state of its log (a cut). A claim is an object that names the cluster
// which owns the bucket. An incarnation is the random number that a cluster gets from a disaster recovery. Tick, Check,
// Grace and DeleteDelay are durations in tier.Limits.
//
// The decisions are functions that do no I/O: decideClaim says who owns the bucket, decideSchedule which backups begin
// and expire, waiting.check and decideRetry when a backup retries or fails, and decideCleanup and clearable which
// deleted topics lose their objects.
package backup

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Config holds the dependencies of a Service.
type Config struct {
	Tier       *tier.Service
	Controller *controller.Controller
	Settings   config.Remote
	// NeedsMode is config.Node.ExpectsACLs.
	NeedsMode bool
	// Leader returns the node that leads a Raft group, or -1.
	Leader func(raftGroup uint64) int32
	// Live reports whether a node can be reached.
	Live func(node int32) bool
	// Defaults returns this node's broker configs.
	Defaults func() config.Layers
	// Number returns the value of a broker config.
	Number func(name string) int64
	// TrustsClock reports whether this node's clock may decide that something is old.
	TrustsClock func() bool
	// EarlierGroups returns metadata.Bucket.EarlierGroups for the clusters that are restored from
	// this one.
	EarlierGroups func() bool
}

// Service runs a node's backup and restore tasks. It is safe for concurrent use.
type Service struct {
	Config
	store objstore.Store
	clock clock.Clock
	log   *slog.Logger

	saved     savedImage // used only by saveImage
	keepUntil time.Time  // no backup expires before this time; used only by followSchedule
	// takeOverRecorded says that recordTakeOver, which alone uses it, has nothing left to do.
	takeOverRecorded bool

	mu       sync.Mutex
	failures map[string]error // by the name of a task
	running  objformat.Backup // the backup that this node is making, with its Note
}

// New returns a service that does nothing before Restore or Run.
func New(cfg Config) *Service {
	return &Service{
		Config:   cfg,
		store:    cfg.Tier.Cache.Store(),
		clock:    cfg.Tier.Clock,
		log:      cfg.Tier.Logger,
		failures: map[string]error{},
	}
}

// periodicTask is a task that the controller's node repeats.
type periodicTask struct {
	name  string        // appears in logs and in the status
	every time.Duration // the pause after a success
	// whileUnusable says that the task runs only while the bucket can't be used. All others run only while it can.
	whileUnusable bool
	do            func(context.Context) error
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	g := clock.Group{Clock: s.clock}
	tasks := []periodicTask{
		{name: "claiming the bucket", every: s.Tier.Tick, whileUnusable: true, do: s.claimIfWanted},
		{name: "saving the metadata", every: s.Tier.Check, do: s.saveImage},
		{name: "making backups", do: s.followSchedule},
		{name: "clearing deleted topics away", every: s.Tier.Grace, do: s.cleanUp},
	}
	if s.Settings.TakesOverFromBackup() {
		tasks = append(tasks, periodicTask{name: "recording the takeover", do: s.recordTakeOver})
	}

	for _, d := range tasks {
		g.Go(func() { s.repeat(ctx, d) })
	}
	g.Wait()
}

// repeat runs a task at its intervals until ctx ends. After a failure it retries with exponential backoff.
func (s *Service) repeat(ctx context.Context, d periodicTask) {
	var due time.Time
	backoff := s.Tier.Tick
	for clock.Sleep(ctx, s.clock, s.Tier.Tick/2) == nil {
		unusable := s.Tier.BucketState().Err != nil
		if !s.Controller.Leads() || unusable != d.whileUnusable {
			s.recordOutcome(ctx, d, nil)
			continue
		}
		if s.clock.Now().Before(due) {
			continue
		}
		err := d.do(ctx)
		if err != nil {
			due = s.clock.Now().Add(backoff)
			backoff = clock.Backoff{Min: s.Tier.Tick, Max: max(d.every, s.Tier.Check)}.Next(backoff)
		} else {
			due = s.clock.Now().Add(d.every)
			backoff = s.Tier.Tick
		}
		s.recordOutcome(ctx, d, err)
	}
}

// recordOutcome stores the outcome of a task for status reports. It logs only the first of consecutive failures.
func (s *Service) recordOutcome(ctx context.Context, d periodicTask, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.failures[d.name] == nil && ctx.Err() == nil {
		s.log.Warn("a cluster-wide object storage task failed; retrying", "work", d.name, "error", err)
	}
	s.failures[d.name] = err
}
