package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// savedMetadata are metadata in the bucket. They say nothing of nodes and replicas.
type savedMetadata struct {
	img    *metadata.Image // without topics
	topics []objformat.Topic
}

// withBucket returns the survivors' metadata with the later changes that the bucket knows. Otherwise a new topic would
// be lost, and an outdated retention would delete the recovered records.
//
// It does not wait for an unavailable bucket, because the operator can give the bucket up only once the cluster runs.
func (f *BootstrapConfig) withBucket(ctx context.Context, img *metadata.Image) *metadata.Image {
	if f.Store == nil {
		return img
	}
	f.Stage("the metadata in the bucket")
	ctx, cancel := clock.WithTimeout(ctx, f.Clock, 3*callTimeout)
	defer cancel()
	names := []string{objformat.Newest}
	backups, _, failure := objformat.ListBackups(ctx, f.Store)
	// Images are saved at intervals, so a backup may be more recent. But unless it is a point-in-time backup, its
	// topics may be much older than its index.
	if last, ok := objformat.LastDone(backups); ok && last.OneMoment {
		names = append(names, last.Name)
	}
	for _, name := range names {
		saved, err := f.readSaved(ctx, name)
		switch {
		case errors.Is(err, objformat.ErrNoBackup):
		case err != nil:
			failure = cmp.Or(failure, err)
		case saved.follows(img):
			f.Logger.Warn("the bucket has later topics, configs, users and ACLs than the survivors, and the recovery takes them", "from", name)
			img = saved.addTo(img)
		}
	}
	if failure != nil {
		f.Logger.Warn("the metadata in the bucket can't be read, so changes that the survivors have missed may be lost", "error", failure)
	}
	return img
}

func (f *BootstrapConfig) readSaved(ctx context.Context, name string) (savedMetadata, error) {
	m, err := objformat.ManifestOf(ctx, f.Store, name)
	if err != nil {
		return savedMetadata{}, err
	}
	img, err := controller.DecodeImage(m.Image)
	return savedMetadata{img: img, topics: m.Topics}, err
}

// follows reports whether the saved metadata are a later state of the same history as img.
func (s savedMetadata) follows(img *metadata.Image) bool {
	return s.img.ClusterID == img.ClusterID && s.img.Incarnation == img.Incarnation && s.img.Index > img.Index
}

// addTo returns an image with the saved topics, links, configs, users, ACLs, revocations, quotas and policies. Its
// new partitions have no replicas before controller.Rebootstrap.
func (s savedMetadata) addTo(img *metadata.Image) *metadata.Image {
	b := metadata.NewBuilder(img)
	b.SetIndex(s.img.Index)
	b.RequireVersion(s.img.MinVersion)
	b.RaiseSchemaFloor(s.img.SchemaFloor)
	b.PutUsers(s.img.Users, s.img.HasFirstUsers)
	b.PutACLs(s.img.ACLs)
	b.PutQuotas(s.img.Quotas)
	b.PutPolicies(s.img.Policies)
	b.PutRevocations(s.img.Revocations)
	b.PutBrokerConfigs(-1, s.img.BrokerConfigs[-1])
	for id := range img.GroupConfigs.Keys() {
		b.PutGroupConfigs(id, nil)
	}
	for id, configs := range s.img.GroupConfigs.All() {
		b.PutGroupConfigs(id, configs)
	}
	s.deleteOtherTopics(b, img)
	for name := range img.Links {
		b.PutLink(name, nil)
	}
	for name, link := range s.img.Links {
		b.PutLink(name, link)
	}
	wasReserved := img.Reserved()
	for _, t := range s.topics {
		known := img.Topics.At(t.Name)
		ofLink := known == nil && wasReserved(t.Name) && !metadata.IsInternal(t.Name) || known != nil && known.Mirror.ReadOnly()
		if len(t.Mirror) == 0 && ofLink {
			continue // Release 0.4.0 does not say whether a topic is a mirror, so it is left to the link.
		}
		b.PutTopic(updatedTopic(b, known, t))
	}
	return b.Build()
}

// deleteOtherTopics deletes the topics of img that the saved metadata no longer have, because the saved ACLs may no
// longer protect them. It keeps the transaction state topic, which is never saved.
func (s savedMetadata) deleteOtherTopics(b *metadata.Builder, img *metadata.Image) {
	stays := map[string]bool{metadata.TransactionTopic: true}
	for _, t := range s.topics {
		stays[t.Name] = true
	}
	for name, t := range img.Topics.All() {
		if !stays[name] {
			b.DeleteTopic(t)
		}
	}
}

// updatedTopic returns a saved topic with the partitions that the survivors know of it. known may be nil.
func updatedTopic(b *metadata.Builder, known *metadata.Topic, saved objformat.Topic) *metadata.Topic {
	t := metadata.Topic{Name: saved.Name, ID: saved.ID, Internal: metadata.IsInternal(saved.Name)}
	if known != nil && known.ID == saved.ID {
		t = *known
		t.Partitions = slices.Clone(t.Partitions)
	}
	t.Configs = saved.Configs
	t.Mirror = recoveredMirror(t.Mirror, saved)
	for i := len(t.Partitions); i < len(saved.Partitions); i++ {
		t.Partitions = append(t.Partitions, &metadata.Partition{Index: int32(i), Group: b.TakeGroup(), Wanted: int32(saved.Replication)})
	}
	return &t
}
