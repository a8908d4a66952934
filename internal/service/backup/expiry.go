package backup

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// forecastTimeout bounds the forecast for a whole cluster, which reads a list and a chunk of each partition.
const forecastTimeout = time.Minute

// ExpiryAdvice tells the operator of a cluster restore how to get the records that retention deletes.
const ExpiryAdvice = "a named backup keeps them: in the cluster that owns its bucket, " +
	"chronik topic restore with -c retention.bytes=-1 brings them back"

// Forecast predicts what retention.bytes deletes right after a restore. It only reads. retention.ms counts from the
// restore, and so deletes nothing at first.
type Forecast struct {
	// Source reads the bucket that holds the backup.
	Source *objformat.Cache
	Clock  clock.Clock
	// Defaults are the broker configs of the restoring node.
	Defaults config.Layers
}

// Cluster returns the topics that lose records if a cluster is restored from the named backup, or
// from objformat.Newest. With an error the result is incomplete.
func (f Forecast) Cluster(ctx context.Context, name string) ([]adminapi.Expiry, error) {
	ctx, cancel := clock.WithTimeout(ctx, f.Clock, forecastTimeout)
	defer cancel()
	m, err := objformat.ManifestOf(ctx, f.Source.Store(), name)
	if err != nil {
		return nil, err
	}
	img, err := controller.DecodeImage(m.Image)
	if err != nil {
		return nil, err
	}
	f.Defaults.Cluster = img.BrokerConfigs[-1]
	return f.topics(ctx, m.Topics, name == objformat.Newest)
}

// topics returns the topics that lose records to retention. If newest is set, it uses the newest object list of each
// partition that has no pin.
func (f Forecast) topics(ctx context.Context, topics []objformat.Topic, newest bool) ([]adminapi.Expiry, error) {
	type lookup struct {
		folder objformat.Folder
		list   string
		bytes  int64
		total  *adminapi.Expiry
	}
	var lookups []lookup
	totals := make([]adminapi.Expiry, len(topics))
	for i, t := range topics {
		totals[i].Topic = t.Name
		cfg := partition.NewTopicConfig(t.Configs, f.Defaults)
		bytes := cfg.Retention().Bytes
		if bytes < 0 {
			continue
		}
		for p, pin := range t.Partitions {
			if pin.Name != "" || newest {
				lookups = append(lookups, lookup{objformat.FolderOf(t.ID, int32(p)), pin.Name, bytes, &totals[i]})
			}
		}
	}
	counts := make([]adminapi.Expiry, len(lookups))
	errs := make([]error, len(lookups))
	stopped := objformat.Parallel(f.Clock, len(lookups), parallelLookups, func(i int) error {
		counts[i], errs[i] = f.partition(ctx, lookups[i].folder, lookups[i].list, lookups[i].bytes)
		return ctx.Err() // One unreadable list must not hide the other partitions.
	})
	for i, l := range lookups {
		l.total.Expired += counts[i].Expired
		l.total.Restored += counts[i].Restored
	}
	totals = slices.DeleteFunc(totals, func(e adminapi.Expiry) bool { return e.Expired == 0 })
	return totals, cmp.Or(stopped, cmp.Or(errs...))
}

// partition counts the offsets of one partition that are restored, and how many of them retention deletes. list names
// an object list in folder; the empty name stands for the newest list.
func (f Forecast) partition(ctx context.Context, folder objformat.Folder, list string, bytes int64) (adminapi.Expiry, error) {
	var saved objformat.Saved
	var err error
	if list == "" {
		saved, _, err = objformat.NewestList(ctx, f.Source.Store(), folder)
	} else {
		saved, err = objformat.Get[objformat.Saved](ctx, f.Source.Store(), folder.Key(list))
	}
	if err != nil {
		return adminapi.Expiry{}, err
	}
	view := objformat.View{Cache: f.Source, Folder: folder, List: &saved.List}.Waiting(ctx)
	start, err := retainedStart(view, bytes)
	return adminapi.Expiry{Expired: start - saved.List.Start, Restored: saved.List.End - saved.List.Start}, err
}

// retainedStart returns the first offset of a list that a size limit is certain to keep. A tiered
// partition loses whole objects. Others are restored into segments, which may end within an object.
func retainedStart(v objformat.View, bytes int64) (int64, error) {
	start, err := v.Retained(math.MinInt64, bytes)
	if err != nil || v.List.Mode == objformat.Tiered {
		return start, err
	}
	if size := v.List.Bytes(); size > bytes {
		kept := float64(v.List.End-v.List.Start) * float64(bytes) / float64(size)
		start = max(start, v.List.End-int64(kept))
	}
	return start, nil
}

// PreviewRestore implements broker.Backups.
func (s *Service) PreviewRestore(ctx context.Context, cmd adminapi.BucketCommand) ([]adminapi.Expiry, error) {
	t, err := s.topicToRestore(ctx, cmd)
	if err != nil {
		return nil, err
	}
	t, err = s.prepareRestore(ctx, cmd, t)
	if err != nil {
		return nil, err
	}
	f := Forecast{Source: s.Tier.Cache, Clock: s.clock, Defaults: s.Defaults()}
	return f.topics(ctx, []objformat.Topic{t}, false)
}

// warnOfExpiry logs the forecast. A failed forecast does not stop the restore.
func (r *clusterRestore) warnOfExpiry(ctx context.Context) {
	f := Forecast{Source: r.source(), Clock: r.clock, Defaults: r.Defaults()}
	expiring, err := f.Cluster(ctx, r.Settings.Restore)
	for _, e := range expiring {
		r.log.Warn("retention will delete restored records; "+ExpiryAdvice,
			"topic", e.Topic, "expired", e.Expired, "restored", e.Restored)
	}
	if err != nil {
		r.log.Warn("could not check whether retention will delete restored records", "error", err)
	}
}
