package tier

import (
	"cmp"
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// applyRetention moves the log start past the objects that the topic's retention removes. Once the log starts in the
// local files, the partition applies retention by itself.
func (j *job) applyRetention(ctx context.Context, cfg *partition.TopicConfig) error {
	now := clock.Expiry(j.service.Clock)
	list := j.tier.List()
	if !list.Serves() || j.isCut() || now.Before(j.retainAt) || j.tier.LocalStart() <= j.partition.LogStart() {
		return nil
	}
	j.retainAt = now.Add(j.service.Check)

	retention := j.tier.Retention(cfg, now)
	view := j.view(ctx, list)
	var readErr error
	start := j.partition.Shares().Retained(retention, func(r partition.Retention) int64 {
		start, err := view.Retained(r.InBucket(now, bytesFrom(j.tier, list.End)))
		readErr = cmp.Or(readErr, err)
		return start
	})
	if readErr == nil && retention.Age >= 0 && start < list.End {
		j.warnOfFuture(view, start, j.service.Clock.Now(), cfg.Segment.Scheduled)
	}
	// If a page could not be read, the objects before it are still deleted.
	trimErr := j.advanceLogStart(ctx, start)
	return cmp.Or(trimErr, readErr)
}

// warnOfFuture warns once if the oldest object, at start, stays because of a timestamp in the future. The local log
// can't give this warning, because it no longer has the file.
func (j *job) warnOfFuture(v objformat.View, start int64, now time.Time, scheduled time.Duration) {
	o, err := v.At(start)
	if err != nil || o.Aged-now.UnixMilli() <= max(index.PlausibleSpread, scheduled.Milliseconds()) || o.To == j.warnedTo {
		return
	}
	j.warnedTo = o.To
	j.log.Warn("records with a timestamp in the future keep an object, and all after it, from being deleted by age",
		"object", v.Folder.Key(o.Name()), "timestamp", time.UnixMilli(o.Aged).UTC())
}

// advanceLogStart deletes the partition's records below an offset.
func (j *job) advanceLogStart(ctx context.Context, start int64) error {
	if start <= j.partition.LogStart() {
		return nil
	}
	return j.withTimeout(ctx, func(ctx context.Context) error { return j.tier.Trim(ctx, start) })
}

// dropDeleted removes the offsets below the log start from next.
func (j *job) dropDeleted(ctx context.Context, next *objformat.List) error {
	trimmed, err := j.view(ctx, next).Trimmed(j.partition.LogStart())
	if err != nil {
		return err
	}
	if trimmed.Bytes() < next.Bytes() {
		j.sweeping.wanted = true
	}
	*next = trimmed
	return nil
}

// trimList commits a list without the offsets below the log start, if the present one has any.
func (j *job) trimList(ctx context.Context) error {
	if j.tier.List().Start >= j.partition.LogStart() {
		return nil
	}
	return j.changeList(ctx, func(next *objformat.List) error { return j.dropDeleted(ctx, next) })
}
