package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/segment"
)

// Sight is what a node has last seen of its bucket.
type Sight struct {
	Owner   remote.Owner
	Backups []remote.Backup
	// Err says why the node writes nothing to the bucket, and keeps all its files.
	Err error

	marks []string // the names in remote.Owners
}

var (
	// ErrUnclaimed says that the cluster is about to claim the bucket.
	ErrUnclaimed = errors.New("the cluster has not claimed its bucket yet")
	// ErrForeign is matched by the error for a bucket that another cluster has claimed.
	ErrForeign = errors.New("the bucket and prefix belong to another cluster")

	errSilent = errors.New("the store does not answer in time: check it, and the network")
)

// Sight returns the result of the last Look. The caller must not change it.
func (s *Service) Sight() *Sight { return s.sight.Load() }

// Look checks that the bucket answers and is this cluster's, and lists the backups.
func (s *Service) Look(ctx context.Context) *Sight {
	if _, err := clock.Recv(s.Clock, ctx, s.looking); err != nil {
		return &Sight{Err: errSilent}
	}
	defer remote.Signal(s.looking)
	old := s.Sight()
	now := *old
	limited, cancel := clock.WithTimeout(ctx, s.Clock, lookTimeout)
	defer cancel()
	if now.Err = s.see(limited, &now); now.Err == nil {
		now.Err = s.showPresence(limited, &now)
	} else if errors.Is(now.Err, errCopied) {
		s.presence.shown = false // The note covers the loss of this process's mark too.
	} else if limited.Err() != nil {
		now.Err = fmt.Errorf("%w (%w)", errSilent, now.Err)
	}
	if ctx.Err() != nil {
		return &now
	}
	s.sight.Store(&now)
	for _, b := range old.Backups {
		if !hasBackup(now.Backups, b.ID()) {
			s.unpinned.Add(1)
		}
	}
	switch fine := old.Err == nil || old.Err == ErrUnclaimed; {
	case now.Err == nil && old.Err != nil:
		s.Logger.Info("the bucket is in use", "backups", len(now.Backups))
	case now.Err != nil && now.Err != ErrUnclaimed && fine:
		s.Logger.Error("the bucket can't be used: nothing is uploaded, and all local files stay", "error", now.Err)
	}
	return &now
}

func (s *Service) see(ctx context.Context, to *Sight) error {
	img := s.Image()
	owner, marks, err := remote.OwnerOf(ctx, s.store)
	switch {
	case err != nil:
		return err
	case owner.Life > 0 && owner.Cluster != img.ClusterID && img.Bucket.Claimed:
		return fmt.Errorf("%w, %s: this node's --remote-url is wrong, or that cluster was restored with --take-over and this one must stop", ErrForeign, owner.Cluster)
	case owner.Life > 0 && owner.Cluster != img.ClusterID:
		return fmt.Errorf("%w, %s: put another prefix into --remote-url", ErrForeign, owner.Cluster)
	case !img.Bucket.Claimed:
		return ErrUnclaimed
	case owner.Life == 0:
		return errors.New("the cluster has used another bucket or prefix: give all nodes the same --remote-url; if that bucket is lost, start them once with --take-over")
	case slices.Contains(marks, owner.Copied()):
		return copied(owner)
	}
	backups, err := remote.DescribeBackups(ctx, s.store)
	if err == nil {
		to.Owner, to.Backups, to.marks = owner, backups, marks
	}
	return err
}

func hasBackup(all []remote.Backup, id string) bool {
	_, found := slices.BinarySearchFunc(all, id+".", func(b remote.Backup, id string) int { return strings.Compare(b.ID()+".", id) })
	return found
}

func (s *Service) watch(ctx context.Context) {
	for pause, retry := time.Duration(0), s.Tick; clock.Sleep(ctx, s.Clock, pause) == nil; {
		if s.Look(ctx).Err == nil {
			pause, retry = s.Check, s.Tick
		} else {
			pause, retry = retry, min(retry*3/2, s.Check)
		}
	}
}

// Usage returns the figures of the partitions that are led here, as far as q asks for them.
func (s *Service) Usage(q remote.Query) remote.Usage {
	u := remote.Usage{Topic: q.Topic}
	if err := cmp.Or(s.Sight().Err, s.Cache.Failure(2*s.Check)); err != nil && err != ErrUnclaimed {
		u.Problems = []string{fmt.Sprintf("node %d: %v", s.Node, err)}
	}
	for _, p := range s.Partitions.Partitions() {
		t := p.Tier()
		if t.Term() == 0 || p.Topic() == metadata.TransactionTopic || q.Topic != "" && p.Topic() != q.Topic {
			continue
		}
		own := remote.Usage{InBucket: t.List().Bytes(), OnlyLocal: bytesFrom(t, t.List().End)}
		if t.Restoring() {
			own.Restoring = 1
		} else if t.Config().Tiering.Enabled {
			own.Waiting = own.OnlyLocal
		}
		s.mu.Lock()
		if j := s.jobs[p.Group()]; j != nil {
			j.report(&own)
		}
		s.mu.Unlock()
		u.Add(own)
	}
	return u
}

// bytesFrom returns about how many local bytes follow an offset.
func bytesFrom(t *partition.Tier, offset int64) (n int64) {
	_ = t.Local(func(l *segment.Log) error { // A closed replica has none.
		n = segment.Uploads{Log: l}.BytesFrom(offset)
		return nil
	})
	return n
}
