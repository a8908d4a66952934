package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// noteKey returns the key of the deletion marker that says when a topic was deleted.
func noteKey(topic uuid.UUID) string { return objformat.DeletedTopics + topic.String() }

// noteDeleted writes a topic's deletion marker. Its objects stay for DeleteDelay from now on.
func (s *Service) noteDeleted(ctx context.Context, t objformat.Topic) error {
	return objformat.Put(ctx, s.store, noteKey(t.ID), objformat.Deleted{Topic: t, At: s.clock.Now()})
}

// clearable reports whether the objects of a deleted topic may be deleted.
func clearable(note objformat.Deleted, now time.Time, deleteDelay time.Duration) bool {
	return now.Sub(note.At) >= deleteDelay
}

// cleanupPlan says what cleanUp does.
type cleanupPlan struct {
	unnoted  []uuid.UUID // deleted topics that have objects and no deletion marker
	noted    []uuid.UUID // deleted topics with a marker; their objects are deleted after DeleteDelay
	obsolete []string    // the keys of the objects to delete immediately
}

// decideCleanup compares the sorted names in objformat.Topics and in objformat.DeletedTopics with the topics that
// exist. It ignores names that are not topic ids.
func decideCleanup(folders, notes []string, exists func(topic uuid.UUID) bool) cleanupPlan {
	var plan cleanupPlan
	for _, folder := range folders {
		id, err := uuid.Parse(strings.TrimSuffix(folder, "/"))
		if err != nil {
			continue
		}
		if _, noted := slices.BinarySearch(notes, id.String()); !noted && !exists(id) {
			plan.unnoted = append(plan.unnoted, id)
		}
	}
	for _, name := range notes {
		id, err := uuid.Parse(name)
		if err != nil {
			continue
		}
		if exists(id) { // A restored cluster has the topic again.
			plan.obsolete = append(plan.obsolete, objformat.DeletedTopics+name)
		} else {
			plan.noted = append(plan.noted, id)
		}
	}
	return plan
}

// cleanUp deletes the objects that deleted backups and topics have left behind. It continues after a failure, and
// returns the first error.
func (s *Service) cleanUp(ctx context.Context) error {
	plan, err := s.planCleanup(ctx)
	if err != nil {
		return err
	}
	if !s.TrustsClock() {
		return nil
	}
	var errs []error
	for _, id := range plan.unnoted {
		errs = append(errs, s.noteUnknown(ctx, id))
	}
	for _, id := range plan.noted {
		errs = append(errs, s.clearTopic(ctx, id))
	}
	for _, key := range plan.obsolete {
		errs = append(errs, s.store.Delete(ctx, key))
	}
	return cmp.Or(errs...)
}

// planCleanup lists the bucket for decideCleanup. It reads the metadata afterwards, so that the metadata are new enough
// to know every listed topic, and checks last that this cluster still owns the bucket.
func (s *Service) planCleanup(ctx context.Context) (cleanupPlan, error) {
	leftovers, err := s.oldLeftovers(ctx)
	if err != nil {
		return cleanupPlan{}, err
	}
	folders, err := objstore.Names(ctx, s.store, objformat.Topics)
	if err != nil {
		return cleanupPlan{}, err
	}
	notes, err := objstore.Names(ctx, s.store, objformat.DeletedTopics)
	if err != nil {
		return cleanupPlan{}, err
	}
	img, err := s.Controller.Read(ctx)
	if err != nil {
		return cleanupPlan{}, err
	}
	if err := s.Tier.Refresh(ctx).Err; err != nil {
		return cleanupPlan{}, err
	}
	plan := decideCleanup(folders, notes, func(id uuid.UUID) bool { return img.TopicsByID.At(id) != nil })
	plan.obsolete = append(leftovers, plan.obsolete...)
	return plan, nil
}

// oldLeftovers returns the keys of the objects that deleted backups have left behind. It skips backups that began less
// than Grace ago, because keepNewest may still be about to write the object that makes such a backup visible.
func (s *Service) oldLeftovers(ctx context.Context) ([]string, error) {
	firstYoung := objformat.Backups + objformat.Backup{Began: clock.Expiry(s.clock).Add(-s.Tier.Grace)}.ID()
	_, leftovers, err := objformat.ListBackups(ctx, s.store)
	return slices.DeleteFunc(leftovers, func(key string) bool { return key >= firstYoung }), err
}

// noteUnknown writes a deletion marker that has only the id of a deleted topic. If the newest saved image still has the
// topic, it writes nothing, because saveImage will write a marker that also has the topic's name and configs.
func (s *Service) noteUnknown(ctx context.Context, id uuid.UUID) error {
	newest, err := objformat.ManifestOf(ctx, s.store, objformat.Newest)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(newest.Topics, func(t objformat.Topic) bool { return t.ID == id }) {
		return nil
	}
	// saveImage may have written the deletion marker since the listing.
	_, err = s.store.Get(ctx, noteKey(id), 0, objstore.Whole)
	if errors.Is(err, objstore.ErrMissing) {
		return s.noteDeleted(ctx, objformat.Topic{ID: id})
	}
	return err
}

// clearTopic deletes the objects of a deleted topic that is clearable, except for those of backups. A later call, which
// finds no objects, deletes the deletion marker.
func (s *Service) clearTopic(ctx context.Context, id uuid.UUID) error {
	note, err := objformat.Get[objformat.Deleted](ctx, s.store, noteKey(id))
	if err != nil {
		return err
	}
	if !clearable(note, clock.Expiry(s.clock), s.Tier.DeleteDelay) {
		return nil
	}
	folder := objformat.Topics + id.String() + "/"
	partitions, err := objstore.Names(ctx, s.store, folder)
	if err != nil {
		return err
	}
	if len(partitions) == 0 {
		return s.store.Delete(ctx, noteKey(id))
	}
	empty := &objformat.List{Version: math.MaxInt64} // Against this list, every unpinned object is garbage.
	for _, name := range partitions {
		if _, err := s.Tier.Sweep(ctx, objformat.Folder(folder+name), empty); err != nil {
			return err
		}
	}
	return nil
}
