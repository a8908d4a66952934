package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/remote"
)

// manifest describes an image. The state of transactions is left out: all that a bucket has of them
// have ended.
func (s *Service) manifest(img *metadata.Image) (m remote.Manifest, err error) {
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		if t := img.Topics.At(name); name != metadata.TransactionTopic {
			m.Topics = append(m.Topics, remote.Topic{
				Name: name, ID: t.ID, Configs: t.Configs, Replication: len(t.Partitions[0].Target()), Partitions: make([]remote.Pin, len(t.Partitions)),
			})
		}
	}
	rest := *img
	rest.Topics, rest.Nodes, rest.Requests = metadata.Empty().Topics, nil, nil
	rest.Bucket.EarlierGroups = s.EarlierGroups()
	m.Image, err = controller.EncodeImage(&rest)
	return m, err
}

// saveImage saves the metadata if they have changed or the bucket lacks them, and notes the tiered
// topics that are gone.
func (s *Service) saveImage(ctx context.Context) error {
	now, same := s.clock.Now(), s.Tier.Image().Index == s.savedIndex
	if same && now.Sub(s.savedSeen) < s.Tier.Grace {
		return nil
	}
	var old remote.Manifest
	number, err := remote.Highest(ctx, s.store, remote.Images)
	if same && number == s.savedAs {
		s.savedSeen = now
		return nil
	}
	if number > 0 {
		old, err = remote.Get[remote.Manifest](ctx, s.store, remote.Images+remote.Numbered(number))
	}
	if err != nil && !errors.Is(err, remote.ErrDamaged) {
		return err
	}
	img, err := s.Controller.Read(ctx)
	seen := s.Tier.Look(ctx)
	if err = cmp.Or(err, seen.Err); err != nil {
		return err
	}
	for _, t := range old.Topics {
		if metadata.Tiered(t.Configs) && img.TopicsByID.At(t.ID) == nil {
			if err := s.noteDeleted(ctx, t); err != nil {
				return err
			}
		}
	}
	m, err := s.manifest(img)
	if err != nil {
		return err
	}
	// With the index in it, a deposed controller's late image overwrites no other.
	next := max(number+1, seen.Owner.FirstVersion()+int64(img.Index))
	if err := remote.Put(ctx, s.store, remote.Images+remote.Numbered(next), m); err != nil {
		return err
	}
	s.savedIndex, s.savedAs, s.savedSeen = img.Index, next, now
	return remote.Prune(ctx, s.store, remote.Images, number) // A restore may be reading the last one.
}

func (s *Service) noteDeleted(ctx context.Context, t remote.Topic) error {
	return remote.Put(ctx, s.store, remote.DeletedTopics+t.ID.String(), remote.Deleted{Topic: t, At: s.clock.Now()})
}

// tidy deletes what deleted backups and topics have left.
func (s *Service) tidy(ctx context.Context) error {
	_, leftovers, err1 := remote.ListBackups(ctx, s.store)
	folders, err2 := bucket.Names(ctx, s.store, remote.Topics)
	notes, err3 := bucket.Names(ctx, s.store, remote.DeletedTopics)
	img, err4 := s.Controller.Read(ctx) // after the listings, so that it knows their topics
	if err := cmp.Or(err1, err2, err3, err4, s.Tier.Look(ctx).Err); err != nil || !s.TrustsClock() {
		return err
	}
	var failed error
	for _, folder := range folders {
		id, err := uuid.Parse(strings.TrimSuffix(folder, "/"))
		if _, noted := slices.BinarySearch(notes, id.String()); err == nil && !noted && img.TopicsByID.At(id) == nil {
			failed = cmp.Or(failed, s.noteUnknown(ctx, id))
		}
	}
	for _, name := range notes {
		if id, err := uuid.Parse(name); err == nil && img.TopicsByID.At(id) == nil {
			failed = cmp.Or(failed, s.clearTopic(ctx, id))
		} else if err == nil { // A restored cluster has it again.
			leftovers = append(leftovers, remote.DeletedTopics+name)
		}
	}
	for _, key := range leftovers {
		failed = cmp.Or(failed, s.store.Delete(ctx, key))
	}
	return failed
}

// noteUnknown notes a deleted topic that saveImage has not noted, and will not.
func (s *Service) noteUnknown(ctx context.Context, id uuid.UUID) error {
	m, err := remote.ManifestOf(ctx, s.store, remote.Newest)
	if err != nil || slices.ContainsFunc(m.Topics, func(t remote.Topic) bool { return t.ID == id }) {
		return err
	}
	if _, err := s.store.Get(ctx, remote.DeletedTopics+id.String(), 0, bucket.Whole); !errors.Is(err, bucket.ErrMissing) {
		return err
	}
	return s.noteDeleted(ctx, remote.Topic{ID: id})
}

// clearTopic deletes the objects of a topic that was deleted long enough ago, except for those of
// backups. The note goes last.
func (s *Service) clearTopic(ctx context.Context, id uuid.UUID) error {
	key, folder := remote.DeletedTopics+id.String(), remote.Topics+id.String()+"/"
	note, err := remote.Get[remote.Deleted](ctx, s.store, key)
	if err != nil || s.clock.Now().Sub(note.At) < s.Tier.Regret {
		return err
	}
	partitions, err := bucket.Names(ctx, s.store, folder)
	if err == nil && len(partitions) == 0 {
		return s.store.Delete(ctx, key)
	}
	for i := 0; i < len(partitions) && err == nil; i++ {
		_, err = s.Tier.Sweep(ctx, remote.Folder(folder+partitions[i]), &remote.List{Version: math.MaxInt64})
	}
	return err
}
