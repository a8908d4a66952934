package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// progressTimeoutTicks is the number of ticks without progress after which a backup fails.
const progressTimeoutTicks = 1200

var (
	errStuck     = errors.New("no progress")
	errAbandoned = errors.New("the backup was deleted, or another node makes it")
)

// attempt is one node's attempt at a backup. After a controller change, the next attempt pins all object lists again,
// and finds most records already uploaded.
type attempt struct {
	*Service
	backup objformat.Backup
	number int64 // sent to the leaders as tier.Request.Attempt
}

// complete pins the partitions' object lists for a backup that has begun, and marks it as done or failed. After an
// error the backup stays in the state Begun, and the next attempt continues it.
func (s *Service) complete(ctx context.Context, b objformat.Backup) error {
	s.log.Info("a backup begins", "backup", b.Name)
	a := &attempt{Service: s, backup: b}
	defer s.setRunning(objformat.Backup{})

	r, err := a.pinCluster(ctx)
	switch {
	case errors.Is(err, errAbandoned):
		return nil
	case errors.Is(err, errStuck):
		s.log.Error("a backup has failed", "backup", b.Name, "error", err)
		return s.mark(ctx, b, objformat.Failed, err.Error())
	case err != nil:
		return err
	}
	b.Bytes = r.bytes
	if len(r.deleted) > 0 {
		if err := objformat.Put(ctx, s.store, b.Key(objformat.Lacks), r.deleted); err != nil {
			return err
		}
	}
	if r.pointInTime {
		if err := objformat.Put(ctx, s.store, b.Key(objformat.Moment), nil); err != nil {
			return err
		}
	}
	if err := s.mark(ctx, b, objformat.Done, r.Manifest); err != nil {
		return err
	}
	s.log.Info("a backup is complete", "backup", b.Name, "topics", len(r.Topics), "bytes", b.Bytes, "one_moment", r.pointInTime)
	return nil
}

// result is what an attempt has pinned.
type result struct {
	objformat.Manifest
	bytes       int64
	deleted     []string // the topics that were deleted before they were pinned
	pointInTime bool
}

// groupsOf returns the Raft groups of some topics of an image.
func groupsOf(img *metadata.Image, topics []objformat.Topic) []uint64 {
	var groups []uint64
	for _, t := range topics {
		for _, p := range img.Topics.At(t.Name).Partitions {
			groups = append(groups, p.Group)
		}
	}
	return groups
}

// withPins fills in the pins of the topics in m, which is the manifest of img. A topic with an unpinned partition is
// left out and reported as deleted.
func withPins(m objformat.Manifest, img *metadata.Image, pins answers) result {
	r := result{Manifest: objformat.Manifest{Image: m.Image}}
	for _, t := range m.Topics {
		partitions := img.Topics.At(t.Name).Partitions
		if slices.ContainsFunc(partitions, func(p *metadata.Partition) bool { return pins[p.Group].Pin == nil }) {
			r.deleted = append(r.deleted, t.Name)
			continue
		}
		for i, p := range partitions {
			t.Partitions[i] = *pins[p.Group].Pin
			r.bytes += t.Partitions[i].Bytes
		}
		r.Topics = append(r.Topics, t)
	}
	return r
}

// pause publishes note, which says what the backup waits for, and sleeps for d. It returns errAbandoned instead if this
// node is no longer the controller, or if the bucket no longer lists the backup as it was.
func (a *attempt) pause(ctx context.Context, d time.Duration, note string) error {
	running := a.backup
	running.Note = note
	a.setRunning(running)
	if !a.Controller.Leads() || !slices.Contains(a.Tier.BucketState().Backups, a.backup) {
		return errAbandoned
	}
	return clock.Sleep(ctx, a.clock, d)
}

// setRunning sets the backup that this node reports as being made.
func (s *Service) setRunning(b objformat.Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = b
}
