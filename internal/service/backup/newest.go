package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// A cluster that is rolled back to an older state saves metadata images and object lists that supersede the newest ones
// in its bucket. The functions of this file first preserve that newest state as a backup.

// keepBeforeTakeOver keeps the newest state of the bucket's last owner, if this cluster is restored
// from a backup. It runs after the claim, and before any node of this cluster saves a list.
func (r *clusterRestore) keepBeforeTakeOver(ctx context.Context) error {
	if !r.Settings.TakeOver || r.Settings.Restore == objformat.Newest {
		return nil
	}
	owner, _, err := objformat.OwnerOf(ctx, r.store)
	if err != nil {
		return err
	}
	newest, err := r.newestOrNone(ctx)
	if err != nil {
		return err
	}
	if newest.Image == nil {
		newest.Image = r.from.Image
	}
	newest.Topics = withTopicsOf(newest.Topics, r.from.Topics)
	return r.keepNewest(ctx, objformat.BeforeTakeOver(owner.Epoch-1), newest)
}

// withTopicsOf adds the topics that only a backup has to the topics of the newest image. Images are saved at intervals,
// so the backup may be more recent.
func withTopicsOf(newest, backup []objformat.Topic) []objformat.Topic {
	names := map[string]bool{}
	for _, t := range newest {
		names[t.Name] = true
	}
	for _, t := range backup {
		if !names[t.Name] {
			t.Partitions = make([]objformat.Pin, len(t.Partitions))
			newest = append(newest, t)
		}
	}
	return newest
}

// keepBeforeRecovery preserves the bucket's newest state as a backup if that state predates the cluster's disaster
// recovery and has partitions that img lacks. This happens, for example, if the bucket was unavailable when the
// recovery began. It runs before img is saved.
func (s *Service) keepBeforeRecovery(ctx context.Context, img *metadata.Image) error {
	if img.Incarnation == 0 {
		return nil
	}
	newest, err := s.newestOrNone(ctx)
	if err != nil {
		return err
	}
	forgotten := forgottenTopics(newest.Topics, img)
	if len(forgotten) == 0 {
		return nil
	}
	saved, err := controller.DecodeImage(newest.Image)
	if err != nil || saved.Incarnation == img.Incarnation {
		return err
	}
	name := objformat.BeforeRecovery(img.Incarnation)
	s.log.Warn("the bucket has topics or partitions that no survivor knew: "+
		"get their records with chronik topic restore TOPIC --from BACKUP", "topics", forgotten, "backup", name)
	return s.keepNewest(ctx, name, newest)
}

// forgottenTopics returns the names of the saved topics that are missing from img, or have fewer partitions there.
func forgottenTopics(saved []objformat.Topic, img *metadata.Image) []string {
	var names []string
	for _, t := range saved {
		known := img.TopicsByID.At(t.ID)
		if known == nil || len(known.Partitions) < len(t.Partitions) {
			names = append(names, t.Name)
		}
	}
	return names
}

// newestOrNone returns the newest image in the bucket, or zero if that is missing or corrupt.
func (s *Service) newestOrNone(ctx context.Context) (objformat.Manifest, error) {
	m, err := objformat.ManifestOf(ctx, s.store, objformat.Newest)
	if errors.Is(err, objformat.ErrNoBackup) || errors.Is(err, objformat.ErrDamaged) {
		return objformat.Manifest{}, nil
	}
	return m, err
}

// keepNewest creates a backup from the manifest m and the newest object lists of its topics, unless a backup with that
// name exists.
//
// The Begun object, which makes the backup visible, is written last. Otherwise a controller could find an unfinished
// backup and complete it with current records. Until that write a sweep would delete the pins, but a new leader does
// not sweep for tier.Limits.Grace. cleanUp leaves the manifest alone for the same time.
func (s *Service) keepNewest(ctx context.Context, name string, m objformat.Manifest) error {
	all, _, err := objformat.ListBackups(ctx, s.store)
	if err != nil || slices.ContainsFunc(all, func(b objformat.Backup) bool { return b.Name == name }) {
		return err
	}
	b := objformat.Backup{Name: name, Began: s.clock.Now()}
	err = s.eachUnpinned(m.Topics, func(f objformat.Folder, pin *objformat.Pin) error {
		return s.pinNewestList(ctx, b, f, pin)
	})
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		for _, pin := range t.Partitions {
			b.Bytes += pin.Bytes
		}
	}
	if err := objformat.Put(ctx, s.store, b.Key(objformat.Done), m); err != nil {
		return err
	}
	if err := s.mark(ctx, b, objformat.Begun, nil); err != nil {
		return err
	}
	s.log.Info("the newest state in the bucket is kept as a backup, until you delete it", "backup", name)
	return nil
}

// pinNewestList copies the newest list of a folder for a backup, if there is one, and sets pin.
func (s *Service) pinNewestList(ctx context.Context, b objformat.Backup, f objformat.Folder, pin *objformat.Pin) error {
	saved, name, err := objformat.NewestList(ctx, s.store, f)
	if errors.Is(err, objformat.ErrDamaged) { // A corrupt list must not block the restore of an intact backup.
		s.log.Warn("a partition's newest object list is corrupt, and is left out of a backup", "backup", b.Name, "error", err)
		return nil
	}
	if err != nil || name == "" {
		return err
	}
	*pin = saved.Pin(objformat.PinName(b.ID(), saved.List.Version))
	return objformat.Put(ctx, s.store, f.Key(pin.Name), saved)
}
