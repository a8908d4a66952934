package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/tier"
)

// lookups is how many partitions' newest lists are looked for at a time.
const lookups = 64

var errNotEmpty = errors.New("the cluster has topics of its own: start it without --restore, or with empty data directories")

// Restore returns once the cluster has the metadata that --restore names. Its partitions fetch
// their records afterwards. It may be interrupted and repeated. stage is told what it waits for.
func (s *Service) Restore(ctx context.Context, stage func(string)) error {
	var m *remote.Manifest
	for said := ""; s.Settings.Restore != "" && !s.Tier.Image().Bucket.Restored; {
		var err error
		if m == nil { // Each node reads it, so that all report a wrong name.
			var read remote.Manifest
			if read, err = remote.ManifestOf(ctx, s.source(s.Tier.Foreign != nil), s.Settings.Restore); err == nil {
				m = &read
			}
		}
		if err == nil {
			err = s.restoreCluster(ctx, m)
		}
		for _, final := range []error{errNotEmpty, remote.ErrNoBackup, tier.ErrForeign, bucket.ErrRefused} {
			if errors.Is(err, final) {
				return fmt.Errorf("--restore=%s: %w", s.Settings.Restore, err)
			}
		}
		if stage("the restore, which needs all nodes, each with --restore"); err != nil && err.Error() != said {
			said = err.Error()
			s.log.Warn("the restore fails; it is tried again", "error", err)
		}
		if err := clock.Sleep(ctx, s.clock, s.Tier.Tick/4); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) source(foreign bool) bucket.Store {
	if foreign {
		return s.Tier.Foreign.Store()
	}
	return s.store
}

// restoreCluster restores the metadata, if this node leads them and knows the racks of all nodes.
func (s *Service) restoreCluster(ctx context.Context, m *remote.Manifest) error {
	img := s.Tier.Image()
	for _, t := range img.Topics.All() {
		if t.Origin == nil && !img.Bucket.Restored {
			return errNotEmpty
		}
	}
	for _, n := range img.Nodes {
		if n.KafkaHost == "" || !s.Controller.Leads() || img.Bucket.Restored {
			return nil
		}
	}
	if err := s.claim(ctx, s.Settings.TakeOver); err != nil {
		return err
	}
	if err := s.inherit(ctx); err != nil {
		return err
	}
	topics, err := s.newTopics(ctx, m.Topics, s.Settings.Restore == remote.Newest, s.Tier.Foreign != nil)
	if err != nil {
		return err
	}
	for i := range topics {
		topics[i].KeepID = true // Groups know their topics by id.
	}
	for some := range slices.Chunk(topics, 1000) {
		for _, r := range s.Controller.CreateTopics(ctx, some, false) {
			if r.Err != nil && !errors.Is(r.Err, controller.ErrTopicExists) {
				return r.Err
			}
		}
	}
	if err = s.Controller.UseBucket(ctx, m.Image); err == nil {
		s.log.Info("the metadata are restored; the partitions follow", "backup", s.Settings.Restore, "topics", len(topics))
	}
	return err
}

// inherit ends the backups that the bucket's last owner was making. This cluster would complete
// them with other records than they were meant to have. It takes the scheduled ones out of the
// rotation, because they may have records that this cluster lacks.
func (s *Service) inherit(ctx context.Context) error {
	all, _, err := remote.ListBackups(ctx, s.store)
	for _, b := range all {
		if err == nil && b.State == remote.Begun {
			err = s.mark(ctx, b, remote.Failed, "its cluster was taken over")
		} else if err == nil && b.State == remote.Done && !b.Kept && strings.HasPrefix(b.Name, scheduled) {
			err = remote.Put(ctx, s.store, b.Key(remote.Kept), nil)
		}
	}
	return err
}

// newTopics returns the requests that restore topics: from their pins, or from their newest lists.
func (s *Service) newTopics(ctx context.Context, all []remote.Topic, newest, foreign bool) (out []controller.NewTopic, err error) {
	if newest {
		if err := s.findNewest(ctx, s.source(foreign), all); err != nil {
			return nil, err
		}
	}
	for _, t := range all {
		origin, configs := &metadata.Origin{Topic: t.ID, Foreign: foreign}, map[string]string{}
		maps.Copy(configs, t.Configs)
		for _, pin := range t.Partitions {
			origin.Lists, origin.Term = append(origin.Lists, pin.Name), max(origin.Term, pin.Term+metadata.RecoveryGap)
			if pin.Tiered { // The config may be older than the list, and would delete its records.
				configs[config.RemoteEnable] = "true"
			}
		}
		out = append(out, controller.NewTopic{
			Name: t.Name, Partitions: int32(len(t.Partitions)), ReplicationFactor: int16(min(t.Replication, len(s.Tier.Image().Nodes))), Configs: configs, Origin: origin,
		})
	}
	return out, nil
}

// findNewest sets the pins of all partitions that have none to their newest lists.
func (s *Service) findNewest(ctx context.Context, from bucket.Store, all []remote.Topic) error {
	var folders []remote.Folder
	var pins []*remote.Pin
	for _, t := range all {
		for i, pin := range t.Partitions {
			if pin.Name == "" {
				folders, pins = append(folders, remote.FolderOf(t.ID, int32(i))), append(pins, &t.Partitions[i])
			}
		}
	}
	return remote.Parallel(s.clock, len(pins), lookups, func(i int) error {
		version, err := remote.Highest(ctx, from, folders[i].Key(remote.Lists))
		if version == 0 {
			return err
		}
		name := remote.Lists + remote.Numbered(version)
		saved, err := remote.Get[remote.Saved](ctx, from, folders[i].Key(name))
		if err == nil {
			*pins[i] = saved.Pin(name)
		}
		return err
	})
}

// restoreTopic creates a topic that gets the records of one in a backup, or of a deleted one.
func (s *Service) restoreTopic(ctx context.Context, o remote.Order) error {
	name := cmp.Or(o.As, o.Restore)
	img, err := s.Controller.Read(ctx)
	switch {
	case err != nil:
		return err
	case metadata.IsInternal(name), name == metadata.SchemasTopic:
		return fmt.Errorf("%s is restored only with its cluster: choose another name with --as", name)
	case img.Topics.At(name) != nil:
		return fmt.Errorf("topic %q exists: delete it, or choose another name with --as", name)
	}
	t, err := s.findTopic(ctx, img, o)
	if err != nil {
		return err
	}
	t.Configs = maps.Collect(maps.All(t.Configs))
	maps.Copy(t.Configs, o.Configs)
	topics, err := s.newTopics(ctx, []remote.Topic{t}, o.From == "" || o.From == remote.Newest, false)
	if err != nil {
		return err
	}
	tiered := slices.ContainsFunc(t.Partitions, func(p remote.Pin) bool { return p.Tiered })
	switch _, given := o.Configs[config.RemoteEnable]; {
	case o.From == remote.Newest && !slices.ContainsFunc(t.Partitions, func(p remote.Pin) bool { return p.Bytes > 0 }):
		return fmt.Errorf("the newest state in the bucket has no records of %q: name a backup with --from", o.Restore)
	case tiered && (given && !metadata.Tiered(o.Configs) || strings.Contains(o.Configs["cleanup.policy"], "compact")):
		return fmt.Errorf("%q is restored with its records in the bucket, so it stays tiered and can't become compacted: leave that config out", o.Restore)
	}
	topics[0].Name = name
	return s.Controller.CreateTopics(ctx, topics, false)[0].Err
}

func (s *Service) findTopic(ctx context.Context, img *metadata.Image, o remote.Order) (remote.Topic, error) {
	m, err := remote.ManifestOf(ctx, s.store, cmp.Or(o.From, remote.Newest))
	if err != nil {
		return remote.Topic{}, err
	}
	if o.From == "" {
		return s.findDeleted(ctx, o.Restore, slices.DeleteFunc(m.Topics, func(t remote.Topic) bool {
			return !metadata.Tiered(t.Configs) || img.TopicsByID.At(t.ID) != nil
		}))
	}
	for _, t := range m.Topics {
		if t.Name == o.Restore {
			return t, nil
		}
	}
	return remote.Topic{}, fmt.Errorf("backup %q has no topic %.250q", o.From, o.Restore)
}

// findDeleted returns the only deleted topic with a name or an id. The recent ones may have no note
// yet.
func (s *Service) findDeleted(ctx context.Context, name string, recent []remote.Topic) (found remote.Topic, err error) {
	now, choices := s.clock.Now(), map[string]string{}
	consider := func(t remote.Topic, at time.Time) {
		if id := t.ID.String(); t.Name != "" && (t.Name == name || id == name) && now.Sub(at) < s.Tier.Regret-s.Tier.Grace {
			found, choices[id] = t, at.UTC().Format(time.RFC3339)+" "+id
		}
	}
	for _, t := range recent {
		consider(t, now)
	}
	err = bucket.Each(ctx, s.store, remote.DeletedTopics, func(key string) error {
		note, err := remote.Get[remote.Deleted](ctx, s.store, remote.DeletedTopics+key)
		consider(note.Topic, note.At)
		return err
	})
	switch {
	case err != nil:
		return found, err
	case len(choices) == 0:
		return found, fmt.Errorf("no tiered topic %.250q was deleted in the last seven days: name a backup with --from", name)
	case len(choices) > 1:
		return found, fmt.Errorf("several topics named %s were deleted: choose one with `chronik topic restore ID --as %[1]s`; the times of their deletion or last restore, and their ids: %s",
			name, strings.Join(slices.Sorted(maps.Values(choices)), ", "))
	}
	return found, s.noteDeleted(ctx, found) // Its objects stay for the copy.
}
