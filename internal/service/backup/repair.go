package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// repair asks the replicas of a partition in turn to upload an object of a backup again, until one has done so.
// ctx must have a deadline.
func (s *Service) repair(ctx context.Context, backup string, which adminapi.BackupObject) error {
	topicID, object, err := s.findObject(ctx, backup, which)
	if err != nil {
		return err
	}
	topic := s.Tier.Image().TopicsByID.At(topicID)
	if topic == nil || int(which.Partition) >= len(topic.Partitions) {
		return errors.New("the cluster no longer has the partition")
	}
	partition := topic.Partitions[which.Partition]

	failure := errors.New("no replica can reproduce the object")
	for _, replica := range partition.All() {
		if !s.Live(replica.Node) {
			failure = fmt.Errorf("node %d may have the records, but is down", replica.Node)
			continue
		}

		outcome, err := s.Tier.AskToRepair(ctx, replica.Node, tier.Repair{Group: partition.Group, Object: object})
		switch {
		case err != nil:
			failure = fmt.Errorf("node %d: %w", replica.Node, err)
		case outcome == tier.Repaired:
			return nil
		}
	}
	return failure
}

// findObject returns the entry of a backup's object, or that of an unreadable page above it. The entry's checksums
// decide what may overwrite the object, so they come from the bucket and never from the client.
func (s *Service) findObject(ctx context.Context, backup string, which adminapi.BackupObject) (topic uuid.UUID, o objformat.Object, err error) {
	if err := objformat.CheckBackupName(backup); err != nil {
		return topic, o, err
	}
	m, err := objformat.ManifestOf(ctx, s.store, backup)
	if err != nil {
		return topic, o, err
	}

	i := slices.IndexFunc(m.Topics, func(t objformat.Topic) bool { return t.Name == which.Topic })
	known := i >= 0 && which.Partition >= 0 && int(which.Partition) < len(m.Topics[i].Partitions)
	if !known || m.Topics[i].Partitions[which.Partition].Name == "" {
		return topic, o, fmt.Errorf("the backup has no records of %.250s-%d", which.Topic, which.Partition)
	}
	topic = m.Topics[i].ID
	pin := m.Topics[i].Partitions[which.Partition]

	folder := objformat.FolderOf(topic, which.Partition)
	saved, err := objformat.Get[objformat.Saved](ctx, s.store, folder.Key(pin.Name))
	if err != nil {
		return topic, o, err
	}

	cache := objformat.NewCache(s.store, s.clock, 1<<20) // The node's cache may hide a corrupt page.
	defer cache.Close()
	o, err = objformat.View{Cache: cache, Folder: folder, List: &saved.List}.Waiting(ctx).At(which.Offset)
	if o.Level > 0 {
		return topic, o, nil
	}
	return topic, o, err
}
