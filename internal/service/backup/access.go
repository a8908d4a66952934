package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// A restore must not undo a revocation. So the users, the ACLs and the configs of authorization come from the latest
// state in the bucket, whichever backup is restored. They are taken as a whole. Keeping only the revocations would lock
// out an administrator who has replaced the one in the backup.

// accessConfigs are the broker configs that decide what the users may do.
var accessConfigs = []string{
	config.AuthorizerMode, config.SuperUsers, config.AllowWithoutACL,
	config.AuthorizerGroups, config.AuthorizerGroupsClaim, config.AuthorizerPreviousClaims,
}

// savedState is a decoded manifest.
type savedState struct {
	name   string
	img    *metadata.Image
	topics []objformat.Topic
}

func decodeState(name string, m objformat.Manifest) (savedState, error) {
	img, err := controller.DecodeImage(m.Image)
	if err != nil {
		return savedState{}, errors.Join(objformat.ErrDamaged, err)
	}
	return savedState{name: name, img: img, topics: m.Topics}, nil
}

// checkMode returns ErrModeUnknown if the node needs an authorization mode that the restore would not bring.
func (r *clusterRestore) checkMode(ctx context.Context, m objformat.Manifest) error {
	if !r.NeedsMode {
		return nil
	}

	_, latest, err := r.states(ctx, m)
	if err == nil && latest.img.BrokerConfigs[-1][config.AuthorizerMode] == "" {
		return ErrModeUnknown
	}
	return err
}

// states returns the state of a backup, and the one whose users and ACLs the cluster gets.
func (r *clusterRestore) states(ctx context.Context, m objformat.Manifest) (backup, latest savedState, err error) {
	backup, err = decodeState(r.Settings.Restore, m)
	if err != nil || r.Settings.RestoreOldAccess {
		return backup, backup, err
	}

	latest, err = r.latestState(ctx, r.source().Store(), backup)
	return backup, latest, err
}

// imageToRestore returns the encoded metadata that the cluster gets.
func (r *clusterRestore) imageToRestore(ctx context.Context) ([]byte, error) {
	backup, latest, err := r.states(ctx, *r.from)
	if err != nil || latest.img == backup.img {
		return r.from.Image, err
	}

	r.log.Info("the users, passwords and ACLs are restored from the latest state in the bucket", "from", latest.name)
	return controller.EncodeImage(withAccessOf(backup, latest))
}

// latestState returns the latest state in a bucket that descends from a backup, or else the backup.
func (r *clusterRestore) latestState(ctx context.Context, store objstore.Store, backup savedState) (savedState, error) {
	_, owners, err := objformat.OwnerOf(ctx, store)
	if err != nil {
		return backup, err
	}
	backups, _, err := objformat.ListBackups(ctx, store)
	if err != nil {
		return backup, err
	}

	// The newest image is saved at intervals and may be corrupt, so a backup may be later.
	names := []string{objformat.Newest}
	for _, b := range slices.Backward(backups) {
		if b.State == objformat.Done {
			names = append(names, b.Name)
		}
	}

	latest := backup
	for _, name := range names[:min(len(names), maxLaterStates)] {
		var state savedState
		m, err := objformat.ManifestOf(ctx, store, name)
		if err == nil {
			state, err = decodeState(name, m)
		}

		switch {
		case errors.Is(err, objformat.ErrNoBackup):
		case errors.Is(err, objformat.ErrDamaged): // That must not block the restore of an intact backup.
			r.log.Warn("a saved state is corrupt, so the restore may miss changes of users and ACLs", "name", name, "error", err)
		case err != nil:
			return backup, err
		case succeeds(state.img, latest.img, owners):
			latest = state
		}
	}
	return latest, nil
}

// maxLaterStates bounds the manifests that latestState reads.
const maxLaterStates = 8

// succeeds reports whether img is a later state of the cluster of earlier, or of a cluster that was restored after it.
// A new cluster that has only taken over the bucket does not count. owners are the names in objformat.Owners.
func succeeds(img, earlier *metadata.Image, owners []string) bool {
	if img.ClusterID == earlier.ClusterID {
		return img.Index > earlier.Index
	}
	return img.Bucket.Restored && objformat.EpochOf(owners, img.ClusterID) > objformat.EpochOf(owners, earlier.ClusterID)
}

// withAccessOf returns a backup's image with the users, revoked certificates, ACLs and accessConfigs of a later state.
func withAccessOf(backup, later savedState) *metadata.Image {
	img := *backup.img
	img.Users = later.img.Users
	img.HasFirstUsers = later.img.HasFirstUsers
	img.Revocations = later.img.Revocations
	img.ACLs = later.img.ACLs
	for _, name := range deletedTopics(backup, later) {
		img.ACLs = protectDeleted(name, backup.img.ACLs, img.ACLs)
	}

	forAll := withoutAccessConfigs(img.BrokerConfigs[-1])
	for _, name := range accessConfigs {
		if value, set := later.img.BrokerConfigs[-1][name]; set {
			forAll[name] = value
		}
	}
	img.BrokerConfigs = maps.Collect(maps.All(img.BrokerConfigs))
	img.BrokerConfigs[-1] = forAll
	if len(forAll) == 0 {
		delete(img.BrokerConfigs, -1)
	}
	return &img
}

// withoutAccessConfigs returns a copy of some broker configs that is never nil.
func withoutAccessConfigs(configs map[string]string) map[string]string {
	rest := maps.Collect(maps.All(configs))
	for _, name := range accessConfigs {
		delete(rest, name)
	}
	return rest
}

// deletedTopics returns the names of a backup's topics that were deleted later. Another topic may have such a name now.
func deletedTopics(backup, later savedState) (names []string) {
	exists := map[uuid.UUID]bool{}
	for _, t := range later.topics {
		exists[t.ID] = true
	}

	for _, t := range backup.topics {
		if !exists[t.ID] {
			names = append(names, t.Name)
		}
	}
	return names
}

// placeholder is the principal of a denial that only keeps allow.everyone.if.no.acl.found from opening a topic.
const placeholder auth.Principal = "User:nobody"

// protectDeleted adapts the later ACLs to a deleted topic that comes back. Its denials may have been removed only
// because it was gone, and new grants on its name were meant for another topic. Revoked grants stay revoked.
func protectDeleted(topic string, old, later *auth.ACLs) *auth.ACLs {
	named := auth.Resource{Type: auth.Topic, Name: topic, Pattern: auth.Literal}
	covering := auth.Everything
	covering.Type = auth.Topic
	covering.Name = &topic
	covering.Pattern = auth.Match
	before := old.List(covering)
	now := later.List(covering)

	var add, remove []auth.ACL
	for _, a := range before {
		if a.Permission == auth.Deny && !later.Has(a) {
			a.Resource = named
			add = append(add, a)
		}
	}
	for _, a := range now {
		if a.Permission == auth.Allow && a.Resource == named && !old.Has(a) {
			remove = append(remove, a)
		}
	}

	if len(before) > 0 && len(add) == 0 && len(remove) == len(now) {
		add = []auth.ACL{{Resource: named, Principal: placeholder, Host: "*", Operation: auth.Read, Permission: auth.Deny}}
	}
	if len(add)+len(remove) == 0 {
		return later
	}
	return later.With(add, remove)
}
