// Package backup does the work in the bucket that concerns a whole cluster: it claims the bucket,
// saves the metadata, makes backups, clears deleted topics away, and restores clusters and topics.
// The node that leads the metadata does it. All its state is in the bucket, so a backup outlives
// the loss of any nodes.
package backup

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/tier"
	"github.com/chronik-go/chronik/internal/transport"
)

// Config holds the dependencies of a Service.
type Config struct {
	Tier       *tier.Service
	Controller *controller.Controller
	Settings   config.Remote
	// Leader returns the node that leads a Raft group, or -1. Live says whether a node is reached.
	Leader func(raftGroup uint64) int32
	Live   func(node int32) bool
	// Number returns the value of a broker config.
	Number func(name string) int64
	// TrustsClock says whether this node's clock may decide that something is old.
	TrustsClock func() bool
	// EarlierGroups returns metadata.Bucket.EarlierGroups for the clusters that are restored from
	// this one.
	EarlierGroups func() bool
}

// Service is a node's part in that work. It is safe for concurrent use.
type Service struct {
	Config
	store bucket.Store
	clock clock.Clock
	log   *slog.Logger

	savedIndex uint64    // of the image that saveImage has saved last
	savedAs    int64     // its number in the bucket
	savedSeen  time.Time // when it was last known to be there
	spareUntil time.Time // keepBackups deletes none before

	mu       sync.Mutex
	failures map[string]error // by duty
	running  remote.Backup    // the one that this node makes, with its Note
}

// New returns a service that does nothing before Restore or Run.
func New(cfg Config) *Service {
	return &Service{Config: cfg, store: cfg.Tier.Cache.Store(), clock: cfg.Tier.Clock, log: cfg.Tier.Logger, failures: map[string]error{}}
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	g, t := clock.Group{Clock: s.clock}, s.Tier
	g.Go(func() { s.repeat(ctx, "claiming the bucket", false, t.Tick, s.claimOnce) })
	g.Go(func() { s.repeat(ctx, "saving the metadata", true, t.Check, s.saveImage) })
	g.Go(func() { s.repeat(ctx, "making backups", true, 0, s.keepBackups) })
	g.Go(func() { s.repeat(ctx, "clearing deleted topics away", true, t.Grace, s.tidy) })
	g.Wait()
}

// repeat does a duty at intervals while this node leads the metadata, and the bucket is usable or,
// without usable, is not.
func (s *Service) repeat(ctx context.Context, duty string, usable bool, every time.Duration, do func(context.Context) error) {
	var due time.Time
	for retry := s.Tier.Tick; clock.Sleep(ctx, s.clock, s.Tier.Tick/2) == nil; {
		var err error
		if s.Controller.Leads() && usable == (s.Tier.Sight().Err == nil) {
			if s.clock.Now().Before(due) {
				continue
			}
			if err = do(ctx); err == nil {
				due, retry = s.clock.Now().Add(every), s.Tier.Tick
			} else {
				due, retry = s.clock.Now().Add(retry), min(2*retry, max(every, s.Tier.Check))
			}
		}
		s.mu.Lock()
		if err != nil && s.failures[duty] == nil && ctx.Err() == nil {
			s.log.Warn("the cluster's work in the bucket fails; it is tried again", "work", duty, "error", err)
		}
		s.failures[duty] = err
		s.mu.Unlock()
	}
}

func (s *Service) claimOnce(ctx context.Context) error {
	fresh := !s.Tier.Image().Bucket.Claimed && s.Tier.Sight().Err == tier.ErrUnclaimed
	if !fresh && (!s.Settings.TakeOver || s.Settings.Restore != "") {
		return nil
	}
	return s.claim(ctx, false)
}

// claim makes the bucket this cluster's if it has no owner or, with force, in any case.
func (s *Service) claim(ctx context.Context, force bool) error {
	if err := s.Controller.RequireVersion(ctx, transport.BucketVersion); err != nil {
		return err
	}
	cluster := s.Tier.Image().ClusterID
	owner, _, err := remote.OwnerOf(ctx, s.store)
	switch {
	case err != nil, owner.Cluster == cluster:
	case owner.Life > 0 && !force:
		err = fmt.Errorf("%w, %s: put another prefix into --remote-url", tier.ErrForeign, owner.Cluster)
	default:
		owner = remote.Owner{Life: owner.Life + 1, Cluster: cluster}
		err = remote.Put(ctx, s.store, owner.Key(), owner)
	}
	if err != nil {
		return err
	}
	if err := s.Controller.UseBucket(ctx, nil); err != nil {
		return err
	}
	s.ask(ctx, Question{Look: true})
	return nil
}
