package backup

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// savedImage describes the metadata that this node has saved last.
type savedImage struct {
	index  uint64    // metadata.Image.Index
	number int64     // the number in the name of the image's object
	seenAt time.Time // when the bucket was last known to have that object
}

// manifest builds a manifest without pins from an image. It leaves out the transaction state topic, because all
// transactions whose records are in a bucket have ended.
func (s *Service) manifest(img *metadata.Image) (objformat.Manifest, error) {
	var topics []objformat.Topic
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		if name == metadata.TransactionTopic {
			continue
		}
		t := img.Topics.At(name)
		mirror, err := json.Marshal(t.Mirror)
		if err != nil {
			return objformat.Manifest{}, err
		}
		topics = append(topics, objformat.Topic{
			Name:        name,
			ID:          t.ID,
			Configs:     t.Configs,
			Replication: len(t.Partitions[0].Target()),
			Provisional: t.Partitions[0].Provisional,
			Partitions:  make([]objformat.Pin, len(t.Partitions)),
			Mirror:      mirror,
		})
	}
	rest := *img
	rest.Topics = metadata.Empty().Topics
	rest.Nodes = nil
	rest.Requests = nil
	rest.Bucket.EarlierGroups = s.EarlierGroups()
	encoded, err := controller.EncodeImage(&rest)
	if err != nil {
		return objformat.Manifest{}, err
	}
	return objformat.Manifest{Image: encoded, Topics: topics}, nil
}

// saveImage saves the metadata if they have changed, or if the bucket has lost them. It checks the
// latter at intervals of Grace.
func (s *Service) saveImage(ctx context.Context) error {
	now := s.clock.Now()
	unchanged := s.Tier.Image().Index == s.saved.index
	if unchanged && now.Sub(s.saved.seenAt) < s.Tier.Grace {
		return nil
	}
	last, err := objformat.Highest(ctx, s.store, objformat.Images)
	if err != nil {
		return err
	}
	if unchanged && last == s.saved.number {
		s.saved.seenAt = now
		return nil
	}
	return s.replaceImage(ctx, last, now)
}

// replaceImage saves the current metadata as the successor of the saved image numbered last. It first writes deletion
// markers for the tiered topics that were deleted since that image.
func (s *Service) replaceImage(ctx context.Context, last int64, now time.Time) error {
	oldTopics, err := s.savedTopics(ctx, last)
	if err != nil {
		return err
	}
	img, err := s.Controller.Read(ctx)
	if err != nil {
		return err
	}
	state := s.Tier.Refresh(ctx)
	if state.Err != nil {
		return state.Err
	}
	if err := s.keepBeforeRecovery(ctx, img); err != nil {
		return err
	}
	for _, t := range deletedTieredTopics(oldTopics, img) {
		if err := s.noteDeleted(ctx, t); err != nil {
			return err
		}
	}
	m, err := s.manifest(img)
	if err != nil {
		return err
	}
	// The index is a part of the number, so that a deposed controller's late image overwrites no other.
	number := max(last+1, state.Owner.FirstVersion()+int64(img.Index))
	if err := objformat.Put(ctx, s.store, objformat.Images+objformat.Numbered(number), m); err != nil {
		return err
	}
	s.saved = savedImage{index: img.Index, number: number, seenAt: now}
	return objformat.Prune(ctx, s.store, objformat.Images, last) // A restore may still be reading image last.
}

// savedTopics returns the topics of a saved image. It returns none for the number 0, and for a corrupt image, which
// must not keep a new one from being saved.
func (s *Service) savedTopics(ctx context.Context, number int64) ([]objformat.Topic, error) {
	if number == 0 {
		return nil, nil
	}
	m, err := objformat.Get[objformat.Manifest](ctx, s.store, objformat.Images+objformat.Numbered(number))
	if errors.Is(err, objformat.ErrDamaged) {
		return nil, nil
	}
	return m.Topics, err
}

// deletedTieredTopics returns the tiered topics of a saved image that the metadata no longer have.
func deletedTieredTopics(saved []objformat.Topic, img *metadata.Image) []objformat.Topic {
	var deleted []objformat.Topic
	for _, t := range saved {
		if metadata.Tiered(t.Configs) && img.TopicsByID.At(t.ID) == nil {
			deleted = append(deleted, t)
		}
	}
	return deleted
}
