package backup

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// parallelLookups is how many partitions' newest lists are looked for at a time.
const parallelLookups = 64

// restoredTopic returns the request that creates a topic from its pins, in a cluster with the given number of
// nodes. foreign says that the pins are in the bucket of --restore-from.
func restoredTopic(t objformat.Topic, foreign bool, nodes int, now time.Time) controller.NewTopic {
	origin := &metadata.Origin{Topic: t.ID, Foreign: foreign, At: now.UnixMilli()}
	configs := map[string]string{}
	maps.Copy(configs, t.Configs)
	for _, pin := range t.Partitions {
		origin.Lists = append(origin.Lists, pin.Name)
		origin.Term = max(origin.Term, pin.Term+metadata.RecoveryGap)
		if pin.Tiered { // The configs may be older than the list, and would delete its records.
			configs[config.RemoteEnable] = "true"
		}
	}
	return controller.NewTopic{
		Name:              t.Name,
		Partitions:        int32(len(t.Partitions)),
		ReplicationFactor: int16(min(t.Replication, nodes)),
		Provisional:       t.Provisional || t.Replication > nodes,
		Configs:           configs,
		Origin:            origin,
	}
}

// offsetsToSkip returns metadata.Origin.Skip for a topic of a cluster that is restored as the bucket's owner with the
// given epoch. It grows with each takeover, so that a second restore of a backup avoids the offsets of the first. It is
// an even multiple of the unit, because offsetsToSkipAlone has the odd ones between.
// Clients hold no offsets of the topics that only the server reads.
func offsetsToSkip(topic string, epoch int64) int64 {
	if metadata.IsInternal(topic) || topic == metadata.SchemasTopic {
		return 0
	}
	return 2 * max(epoch-1, 1) * metadata.RestoreGap
}

// offsetsToSkipAlone returns metadata.Origin.Skip for a single topic that the bucket's owner with the given epoch
// restores under its own name.
func offsetsToSkipAlone(epoch int64) int64 { return max(2*epoch-1, 1) * metadata.RestoreGap }

// leaveGap makes each partition of an origin skip some offsets after the records of its pin.
func leaveGap(origin *metadata.Origin, pins []objformat.Pin, skip int64) {
	if skip == 0 {
		return
	}

	origin.Skip = skip
	for i, pin := range pins {
		origin.Lists[i] = cmp.Or(pin.Name, metadata.EmptyList)
		origin.Ends = append(origin.Ends, pin.End)
	}
}

// useNewestLists sets each missing pin in topics to the partition's newest object list, if the store has such a list.
func (s *Service) useNewestLists(ctx context.Context, from objstore.Store, topics []objformat.Topic) error {
	return s.eachUnpinned(topics, func(f objformat.Folder, pin *objformat.Pin) error {
		saved, name, err := objformat.NewestList(ctx, from, f)
		if err == nil && name != "" {
			*pin = saved.Pin(name)
		}
		return err
	})
}

// eachUnpinned calls fill concurrently for each partition of the topics that has no pin.
func (s *Service) eachUnpinned(topics []objformat.Topic, fill func(objformat.Folder, *objformat.Pin) error) error {
	type lookup struct {
		folder objformat.Folder
		pin    *objformat.Pin
	}
	var lookups []lookup
	for _, t := range topics {
		for i, pin := range t.Partitions {
			if pin.Name == "" {
				lookups = append(lookups, lookup{objformat.FolderOf(t.ID, int32(i)), &t.Partitions[i]})
			}
		}
	}
	return objformat.Parallel(s.clock, len(lookups), parallelLookups, func(i int) error {
		return fill(lookups[i].folder, lookups[i].pin)
	})
}
