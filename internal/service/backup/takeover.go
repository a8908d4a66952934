package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// A restored cluster ignores --restore and --take-over, so they are easily forgotten. After a disk replacement they
// would return a single node to the old backup. Only the bucket outlives the disk, so the cluster records its completed
// takeover there, and a later restore of the same backup checks whether it would discard anything.

// ErrRestoredBefore is matched by the error for a takeover that would undo the work since an earlier one.
var ErrRestoredBefore = errors.New("this backup has been restored before")

// recordTakeOver writes objformat.Owner.Restored once all partitions have their records.
func (s *Service) recordTakeOver(ctx context.Context) error {
	if s.takeOverRecorded {
		return nil
	}
	img := s.Tier.Image()
	if !img.Bucket.Restored || restoringPartitions(img) > 0 {
		return nil
	}

	state := s.Tier.BucketState()
	if state.Err != nil {
		return state.Err
	}
	from, found := restorableBackup(state.Backups, s.Settings.Restore)
	if found && mayComeFrom(img, from) {
		if err := objformat.Put(ctx, s.store, objformat.Owners+state.Owner.Restored(from), nil); err != nil {
			return err
		}
	}
	s.takeOverRecorded = true
	return nil
}

// restorableBackup returns the backup that a restore of name uses.
func restorableBackup(all []objformat.Backup, name string) (objformat.Backup, bool) {
	for _, b := range slices.Backward(all) {
		if b.State == objformat.Done && b.Name == name {
			return b, true
		}
	}
	return objformat.Backup{}, false
}

// mayComeFrom returns false if a cluster's topics show that it was restored from something other than b. The setting
// alone does not tell, because it may have been changed since.
func mayComeFrom(img *metadata.Image, b objformat.Backup) bool {
	isOtherList := func(name string) bool {
		return name != "" && name != metadata.EmptyList && !strings.HasPrefix(name, objformat.Pins+b.ID()+".")
	}
	for _, t := range img.Topics.All() {
		restoredWithCluster := t.Origin != nil && t.Origin.Topic == t.ID
		if restoredWithCluster && slices.ContainsFunc(t.Origin.Lists, isOtherList) {
			return false
		}
	}
	return true
}

// CheckRepeatedTakeOver returns an error that matches ErrRestoredBefore if the settings repeat a completed takeover
// from a named backup, and the bucket has newer state from after it. Other errors are the store's. cluster is the id of
// the restoring cluster, or empty if it has none yet. The function only reads.
func CheckRepeatedTakeOver(ctx context.Context, store objstore.Store, clk clock.Clock, settings config.Remote, cluster string) error {
	if !settings.TakesOverFromBackup() {
		return nil
	}
	owner, marks, err := objformat.OwnerOf(ctx, store)
	if err != nil {
		return err
	}
	if owner.Cluster == cluster {
		return nil // This restore has already begun.
	}

	backups, _, err := objformat.ListBackups(ctx, store)
	if err != nil {
		return err
	}
	from, found := restorableBackup(backups, settings.Restore)
	epoch := objformat.LastRestore(marks, from)
	if !found || !isGuarded(epoch, settings.RestoreAgain) {
		return nil
	}

	manifest, err := objformat.Get[objformat.Manifest](ctx, store, from.Key(objformat.Done))
	if err != nil {
		return err
	}
	earlier := takeOver{
		store: store, clock: clk, epoch: epoch, from: manifest, marks: marks, backups: backups,
		oldAccess: settings.RestoreOldAccess,
	}
	newer, err := earlier.newerState(ctx)
	if err != nil || newer == "" {
		return err
	}
	return fmt.Errorf("%w, and the bucket has newer state (%s). To continue from the latest state, use --restore "+
		"without a name, or name a later backup. To return to %s anyway, add --restore-again=%d on all nodes",
		ErrRestoredBefore, newer, from.Name, epoch)
}

// isGuarded reports whether a restore must look for newer state. epoch is that of the backup's last completed takeover,
// or 0, and again is --restore-again. A number overrides only that takeover, so it is harmless if it is forgotten too.
func isGuarded(epoch int64, again string) bool {
	overridden := again == config.RestoreAlways || again == strconv.FormatInt(epoch, 10)
	return epoch > 0 && !overridden
}

// takeOver is a completed takeover, with the present state of its bucket.
type takeOver struct {
	store   objstore.Store
	clock   clock.Clock
	epoch   int64
	from    objformat.Manifest // of the restored backup
	marks   []string           // the names in objformat.Owners
	backups []objformat.Backup
	// oldAccess says that the new restore would also undo changes of users and ACLs.
	oldAccess bool
}

// newerState describes something that was saved since the takeover and that its backup lacks, or returns "". What
// earlier owners have saved does not count, because the operator gave it up with the first restore.
func (t takeOver) newerState(ctx context.Context) (string, error) {
	for _, find := range []func(context.Context) (string, error){t.laterBackup, t.changedMetadata, t.laterRecords} {
		found, err := find(ctx)
		if errors.Is(err, objformat.ErrDamaged) || errors.Is(err, objformat.ErrNoBackup) {
			continue // State that can't be restored must not block the restore of an intact backup.
		}
		if err != nil || found != "" {
			return found, err
		}
	}
	return "", nil
}

// savedSince returns the named manifest, and reports whether the restored cluster or a later owner has written it.
func (t takeOver) savedSince(ctx context.Context, name string) (m objformat.Manifest, since bool, err error) {
	m, err = objformat.ManifestOf(ctx, t.store, name)
	if err != nil {
		return m, false, err
	}
	img, err := controller.DecodeImage(m.Image)
	if err != nil {
		return m, false, fmt.Errorf("%w: %w", objformat.ErrDamaged, err)
	}
	return m, objformat.EpochOf(t.marks, img.ClusterID) >= t.epoch, nil
}

func (t takeOver) laterBackup(ctx context.Context) (string, error) {
	last, found := objformat.LastDone(t.backups)
	if !found {
		return "", nil
	}
	_, since, err := t.savedSince(ctx, last.Name)
	if !since {
		return "", err
	}
	return "the backup " + last.Name, nil
}

func (t takeOver) changedMetadata(ctx context.Context) (string, error) {
	newest, since, err := t.savedSince(ctx, objformat.Newest)
	if !since {
		return "", err
	}
	if !sameTopics(t.from.Topics, newest.Topics) {
		return "changed topics", nil
	}

	before, err := t.administered(t.from)
	if err != nil {
		return "", err
	}
	after, err := t.administered(newest)
	if err != nil || bytes.Equal(before, after) {
		return "", err
	}
	return "changed quotas, policies, configs or access", nil
}

// sameTopics reports whether two manifests have the same topics, with the same partition counts and configs.
func sameTopics(a, b []objformat.Topic) bool {
	byID := func(topics []objformat.Topic) map[uuid.UUID]objformat.Topic {
		all := map[uuid.UUID]objformat.Topic{}
		for _, t := range topics {
			if !metadata.IsInternal(t.Name) {
				all[t.ID] = t
			}
		}
		return all
	}
	return maps.EqualFunc(byID(a), byID(b), func(x, y objformat.Topic) bool {
		return len(x.Partitions) == len(y.Partitions) && maps.Equal(x.Configs, y.Configs)
	})
}

// administered encodes those metadata of a manifest that administrators change, and that a restore would undo.
func (t takeOver) administered(m objformat.Manifest) ([]byte, error) {
	img, err := controller.DecodeImage(m.Image)
	if err != nil {
		return nil, err
	}

	part := metadata.Empty()
	part.Quotas = img.Quotas
	part.Policies = img.Policies
	part.GroupConfigs = img.GroupConfigs
	part.BrokerConfigs[-1] = withoutAccessConfigs(img.BrokerConfigs[-1])
	if t.oldAccess {
		part.Users = img.Users
		part.ACLs = img.ACLs
		part.Revocations = img.Revocations
		part.BrokerConfigs[-1] = img.BrokerConfigs[-1]
	}
	return controller.EncodeImage(part)
}

// laterRecords ignores the internal topics, to which the restore itself appends.
func (t takeOver) laterRecords(ctx context.Context) (string, error) {
	type lookup struct {
		topic  string
		folder objformat.Folder
		end    int64 // in the backup
		grown  bool
	}
	var lookups []lookup
	for _, topic := range t.from.Topics {
		if metadata.IsInternal(topic.Name) {
			continue
		}
		for i, pin := range topic.Partitions {
			lookups = append(lookups, lookup{topic: topic.Name, folder: objformat.FolderOf(topic.ID, int32(i)), end: pin.End})
		}
	}

	firstVersion := objformat.Owner{Epoch: t.epoch}.FirstVersion()
	err := objformat.Parallel(t.clock, len(lookups), parallelLookups, func(i int) error {
		saved, _, err := objformat.NewestList(ctx, t.store, lookups[i].folder)
		if errors.Is(err, objformat.ErrDamaged) {
			return nil // One corrupt list must not hide the others.
		}
		added := saved.List.End - lookups[i].end
		onlySkipped := added == offsetsToSkip(lookups[i].topic, t.epoch)
		lookups[i].grown = saved.List.Version >= firstVersion && added > 0 && !onlySkipped
		return err
	})

	for _, l := range lookups {
		if l.grown {
			return "records of " + l.topic, nil
		}
	}
	return "", err
}
