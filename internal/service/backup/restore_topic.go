package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// restoreTopic creates a topic that gets the records of a topic in a backup, or of a deleted one.
func (s *Service) restoreTopic(ctx context.Context, cmd adminapi.BucketCommand) error {
	t, err := s.topicToRestore(ctx, cmd)
	if err != nil {
		return err
	}
	if cmd.From == "" {
		// Renewing the deletion marker of a deleted topic keeps its objects while they are copied.
		if err := s.noteDeleted(ctx, t); err != nil {
			return err
		}
	}
	savedName := t.Name
	t, err = s.prepareRestore(ctx, cmd, t)
	if err != nil {
		return err
	}
	topic := restoredTopic(t, false, len(s.Tier.Image().Nodes), s.clock.Now())
	if t.Name == savedName {
		leaveGap(topic.Origin, t.Partitions, offsetsToSkipAlone(s.Tier.BucketState().Owner.Epoch))
	}
	return s.Controller.CreateTopics(ctx, []controller.NewTopic{topic}, false)[0].Err
}

// prepareRestore gives a saved topic the name, the configs and the lists with which it is restored.
func (s *Service) prepareRestore(ctx context.Context, cmd adminapi.BucketCommand, t objformat.Topic) (objformat.Topic, error) {
	if cmd.From == "" || cmd.From == objformat.Newest {
		if err := s.useNewestLists(ctx, s.store, []objformat.Topic{t}); err != nil {
			return t, err
		}
	}
	t.Name = cmp.Or(cmd.As, cmd.Restore)
	t.Configs = maps.Collect(maps.All(t.Configs)) // a copy that is not nil
	maps.Copy(t.Configs, cmd.Configs)
	return t, checkRestore(cmd, t.Partitions)
}

// checkRestoredName returns an error if a topic that is restored on its own may not use the given name.
func checkRestoredName(name string, img *metadata.Image) error {
	switch {
	case metadata.IsInternal(name), name == metadata.SchemasTopic:
		return fmt.Errorf("%s is restored only with its cluster: choose another name with --as", name)
	case img.Topics.At(name) != nil:
		return fmt.Errorf("topic %q exists: delete it, or choose another name with --as", name)
	}
	return nil
}

// checkRestore returns an error if restoring a topic from its pins would not give the user its records.
func checkRestore(cmd adminapi.BucketCommand, pins []objformat.Pin) error {
	hasRecords := slices.ContainsFunc(pins, func(p objformat.Pin) bool { return p.Bytes > 0 })
	if cmd.From == objformat.Newest && !hasRecords {
		return fmt.Errorf("the newest state in the bucket has no records of %q: name a backup with --from", cmd.Restore)
	}
	tiered := slices.ContainsFunc(pins, func(p objformat.Pin) bool { return p.Tiered })
	_, setsTiering := cmd.Configs[config.RemoteEnable]
	endsTiering := setsTiering && !metadata.Tiered(cmd.Configs)
	compacts := strings.Contains(cmd.Configs["cleanup.policy"], "compact")
	if tiered && (endsTiering || compacts) {
		return fmt.Errorf("%q is restored with its records in the bucket, "+
			"so it stays tiered and can't become compacted: leave that config out", cmd.Restore)
	}
	return nil
}

// topicToRestore returns the saved topic that a command restores, if its new name is free.
func (s *Service) topicToRestore(ctx context.Context, cmd adminapi.BucketCommand) (objformat.Topic, error) {
	img, err := s.Controller.Read(ctx)
	if err != nil {
		return objformat.Topic{}, err
	}
	if err := checkRestoredName(cmp.Or(cmd.As, cmd.Restore), img); err != nil {
		return objformat.Topic{}, err
	}
	if cmd.From == "" {
		return s.findDeleted(ctx, img, cmd.Restore)
	}
	m, err := objformat.ManifestOf(ctx, s.store, cmd.From)
	if err != nil {
		return objformat.Topic{}, err
	}
	for _, t := range m.Topics {
		if t.Name == cmd.Restore {
			return t, nil
		}
	}
	return objformat.Topic{}, fmt.Errorf("backup %q has no topic %.250q", cmd.From, cmd.Restore)
}

// findDeleted returns the deleted topic with the given name or id.
func (s *Service) findDeleted(ctx context.Context, img *metadata.Image, nameOrID string) (objformat.Topic, error) {
	newest, err := objformat.ManifestOf(ctx, s.store, objformat.Newest)
	if err != nil {
		return objformat.Topic{}, err
	}
	now := s.clock.Now()
	var deleted []objformat.Deleted
	for _, t := range deletedTieredTopics(newest.Topics, img) { // These may have no deletion marker yet.
		deleted = append(deleted, objformat.Deleted{Topic: t, At: now})
	}
	notes, err := s.readNotes(ctx)
	if err != nil {
		return objformat.Topic{}, err
	}
	// A topic whose objects are deleted within Grace is not offered, because the restore might not end in time.
	since := clock.Expiry(s.clock).Add(s.Tier.Grace - s.Tier.DeleteDelay)
	return chooseDeleted(append(deleted, notes...), nameOrID, since)
}

// readNotes returns the deletion markers of all deleted topics.
func (s *Service) readNotes(ctx context.Context) ([]objformat.Deleted, error) {
	var notes []objformat.Deleted
	err := objstore.Each(ctx, s.store, objformat.DeletedTopics, func(name string) error {
		note, err := objformat.Get[objformat.Deleted](ctx, s.store, objformat.DeletedTopics+name)
		if err != nil {
			return err
		}
		notes = append(notes, note)
		return nil
	})
	return notes, err
}

// chooseDeleted returns the topic with the given name or id that was deleted after since. It fails unless exactly one
// topic matches. If a topic occurs twice in deleted, the later entry counts.
func chooseDeleted(deleted []objformat.Deleted, nameOrID string, since time.Time) (objformat.Topic, error) {
	var found objformat.Topic
	choices := map[string]string{} // by id
	for _, d := range deleted {
		id := d.ID.String()
		matches := d.Name != "" && (d.Name == nameOrID || id == nameOrID)
		if matches && d.At.After(since) {
			found = d.Topic
			choices[id] = d.At.UTC().Format(time.RFC3339) + " " + id
		}
	}
	switch len(choices) {
	case 0:
		return objformat.Topic{}, fmt.Errorf("no tiered topic %.250q was deleted in the last seven days: "+
			"name a backup with --from", nameOrID)
	case 1:
		return found, nil
	}
	return objformat.Topic{}, fmt.Errorf("several topics named %s were deleted: choose one with "+
		"`chronik topic restore ID --as %[1]s`; the times of their deletion or last restore, and their ids: %s",
		nameOrID, strings.Join(slices.Sorted(maps.Values(choices)), ", "))
}
