package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// retain moves the log start past the objects that retention.* removes. Once the log starts in the
// local files, the partition does that by itself.
func (j *job) retain(ctx context.Context, cfg *partition.TopicConfig) error {
	now, list := j.s.Clock.Now(), j.t.List()
	if !list.Serves() || now.Before(j.retainAt) || j.t.LocalStart() <= j.p.LogStart() {
		return nil
	}
	j.retainAt = now.Add(j.s.Check)
	since, most := int64(math.MinInt64), int64(math.MaxInt64)
	if age := cfg.Segment.RetentionAge; age >= 0 {
		since = now.UnixMilli() - age.Milliseconds()
	}
	if size := cfg.Segment.RetentionBytes; size >= 0 {
		most = size - bytesFrom(j.t, list.End)
	}
	start, err := j.view(ctx, list).Retained(since, most)
	if err == nil && cfg.Segment.RetentionAge >= 0 && start < list.End {
		j.warnOfFuture(j.view(ctx, list), start, now)
	}
	return cmp.Or(j.startAt(ctx, start), err)
}

// warnOfFuture warns once if the oldest object, at start, stays because of a timestamp in the
// future. The log can't do that, because it no longer has the file.
func (j *job) warnOfFuture(v remote.View, start int64, now time.Time) {
	o, err := v.At(start)
	if err != nil || o.Aged-now.UnixMilli() <= seal.PlausibleSpread || o.To == j.warnedTo {
		return
	}
	j.warnedTo = o.To
	j.log.Warn("records with a timestamp in the future keep an object, and all after it, from being deleted by age",
		"object", v.Folder.Key(o.Name()), "timestamp", time.UnixMilli(o.Aged).UTC())
}

func (j *job) startAt(ctx context.Context, start int64) error {
	if start <= j.p.LogStart() {
		return nil
	}
	return j.bounded(ctx, func(ctx context.Context) error { return j.t.Trim(ctx, start) })
}

// dropDeleted lets a list follow the log start.
func (j *job) dropDeleted(ctx context.Context, next *remote.List) error {
	trimmed, err := j.view(ctx, next).Trimmed(j.p.LogStart())
	if err == nil {
		j.cleaning.wanted = j.cleaning.wanted || trimmed.Bytes() < next.Bytes()
		*next = trimmed
	}
	return err
}

// trim commits dropDeleted, if that changes anything.
func (j *job) trim(ctx context.Context) error {
	if j.t.List().Start >= j.p.LogStart() {
		return nil
	}
	return j.change(ctx, func(next *remote.List) error { return j.dropDeleted(ctx, next) })
}

// switchMode lets the list's mode follow remote.storage.enable.
func (j *job) switchMode(ctx context.Context, cfg *partition.TopicConfig) error {
	mode := j.t.List().Mode
	if mode == remote.Tiered && cfg.Tiering.Offloads || mode == remote.Copy && !cfg.Tiering.Offloads {
		return nil
	}
	img, err := j.s.Read(ctx) // Outdated metadata must delete nothing.
	if err != nil {
		return err
	}
	switch now, part := j.t.Config().Tiering, img.Groups.At(j.p.Group()).Partition; {
	case part == nil, now.Enabled != cfg.Tiering.Enabled, now.Offloads != cfg.Tiering.Offloads:
		return nil
	case now.Offloads:
		return j.open(ctx, cfg)
	case now.Enabled:
		return errors.New("it is not compacted, because its old records are in the bucket only: set the topic's cleanup.policy to delete")
	case mode == remote.Tiered:
		return j.change(ctx, func(next *remote.List) error {
			next.Mode = remote.Closing
			return nil
		})
	default:
		return j.close(ctx, part)
	}
}

// open lets the replicas rely on the list. Its objects may be those of an old backup.
func (j *job) open(ctx context.Context, cfg *partition.TopicConfig) error {
	j.suspect.Store(true)
	if err := j.mend(ctx); err != nil {
		return err
	}
	return j.change(ctx, func(next *remote.List) error {
		st, err := j.state()
		if err = cmp.Or(err, j.dropDeleted(ctx, next)); err == nil && mirrors(next, cfg, st) {
			err = j.mirror(ctx, next)
		}
		next.Mode = remote.Tiered
		return err
	})
}

// close moves the log start to where all replicas have files, and then gives up the objects.
func (j *job) close(ctx context.Context, part *metadata.Partition) error {
	start := j.t.LocalStart()
	for _, r := range part.All() {
		got, err := j.s.Ask(ctx, r.Node, Question{StartOf: part.Group, Version: j.t.List().Version})
		if err != nil {
			return fmt.Errorf("turning tiered storage off waits for node %d: %w", r.Node, err)
		}
		start = max(start, got.Start)
	}
	if err := j.startAt(ctx, start); err != nil {
		return err
	}
	j.cleaning.wanted = true
	return j.change(ctx, func(next *remote.List) error {
		*next = next.Emptied(start)
		next.Mode, next.Uploaded = remote.Copy, 0
		return nil
	})
}
