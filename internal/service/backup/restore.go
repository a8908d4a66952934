package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// topicsPerCommand is how many restored topics are created at a time.
const topicsPerCommand = 1000

var errNotEmpty = errors.New("the cluster has topics of its own: " +
	"start it without --restore, or with empty data directories")

// ErrModeUnknown stops a restore that would either open the topics to every authenticated client, or lock out the
// applications.
var ErrModeUnknown = errors.New("the backup does not say whether ACLs are enforced, and this node authenticates clients: " +
	"start all nodes with --kafka-config authorizer.mode=enforce, or with off to give every client full access")

// Restore returns once the cluster has the metadata that --restore names. Its partitions fetch their records
// afterwards. Restore may be interrupted and repeated. It calls waitsFor with a description of each wait.
func (s *Service) Restore(ctx context.Context, waitsFor func(string)) error {
	if s.Settings.Restore == "" {
		return nil
	}
	if s.Tier.Image().Bucket.Restored {
		s.log.Warn("--restore is ignored, because the cluster is restored already: "+
			"to restore another backup, start all nodes with empty data directories", "backup", s.Settings.Restore)
	}
	r := clusterRestore{Service: s, foreign: s.Tier.Foreign != nil}
	var logged string
	for !s.Tier.Image().Bucket.Restored {
		err := r.try(ctx)
		if isFinal(err) {
			return fmt.Errorf("--restore=%s: %w", s.Settings.Restore, err)
		}
		waitsFor("the restore, which needs all nodes, each with --restore")
		if err != nil && err.Error() != logged {
			logged = err.Error()
			s.log.Warn("the restore failed; retrying", "error", err)
		}
		if err := clock.Sleep(ctx, s.clock, s.Tier.Tick/4); err != nil {
			return err
		}
	}
	return nil
}

// isFinal reports whether a restore that has failed with err would fail again.
func isFinal(err error) bool {
	return errors.Is(err, errNotEmpty) || errors.Is(err, ErrRestoredBefore) || errors.Is(err, objformat.ErrNoBackup) ||
		errors.Is(err, tier.ErrForeign) || errors.Is(err, objstore.ErrRefused) || errors.Is(err, ErrModeUnknown)
}

// clusterRestore is the state of one call of Restore.
type clusterRestore struct {
	*Service
	foreign bool                // the backup is in the bucket of --restore-from
	from    *objformat.Manifest // the backup's manifest, or nil until try has read it
}

// try restores the metadata if readyToRestore says that this node should. Every node reads the manifest, so that each
// node reports a wrong backup name and warns about the records that retention will delete.
func (r *clusterRestore) try(ctx context.Context) error {
	if r.from == nil {
		m, err := objformat.ManifestOf(ctx, r.source().Store(), r.Settings.Restore)
		if err != nil {
			return err
		}
		if err := CheckRepeatedTakeOver(ctx, r.store, r.clock, r.Settings, r.Tier.Image().ClusterID); err != nil {
			return err
		}
		if err := r.checkMode(ctx, m); err != nil {
			return err
		}
		r.from = &m
		r.warnOfExpiry(ctx)
	}
	ready, err := readyToRestore(r.Tier.Image(), r.Controller.Leads())
	if err != nil || !ready {
		return err
	}
	return r.restoreMetadata(ctx)
}

// source returns the cache of the store that has the backup.
func (r *clusterRestore) source() *objformat.Cache {
	if r.foreign {
		return r.Tier.Foreign
	}
	return r.Tier.Cache
}

// readyToRestore reports whether a node restores the metadata now. It must be the controller, and all nodes must have
// registered, because their racks decide where the replicas go. A cluster that has topics of its own is never restored.
func readyToRestore(img *metadata.Image, leads bool) (bool, error) {
	if img.Bucket.Restored {
		return false, nil
	}
	for _, t := range img.Topics.All() {
		if t.Origin == nil {
			return false, errNotEmpty
		}
	}
	for _, n := range img.Nodes {
		if n.KafkaHost == "" {
			return false, nil
		}
	}
	return leads, nil
}

// restoreMetadata claims the bucket, creates the topics, and then installs the other metadata,
// which ends the restore. Each step may be repeated.
func (r *clusterRestore) restoreMetadata(ctx context.Context) error {
	if err := r.claim(ctx, r.Settings.TakeOver); err != nil {
		return err
	}
	if err := r.inheritBackups(ctx); err != nil {
		return err
	}
	if err := r.keepBeforeTakeOver(ctx); err != nil {
		return err
	}
	if r.Settings.Restore == objformat.Newest {
		if err := r.useNewestLists(ctx, r.source().Store(), r.from.Topics); err != nil {
			return err
		}
	}
	if err := r.createTopics(ctx); err != nil {
		return err
	}
	image, err := r.imageToRestore(ctx)
	if err != nil {
		return err
	}
	if err := r.Controller.UseBucket(ctx, image); err != nil {
		return err
	}
	r.log.Info("the metadata are restored; the partitions follow",
		"backup", r.Settings.Restore, "topics", len(r.from.Topics))
	return nil
}

// createTopics creates those topics of the manifest that an earlier try has not created.
func (r *clusterRestore) createTopics(ctx context.Context) error {
	owner, _, err := objformat.OwnerOf(ctx, r.source().Store())
	if err != nil {
		return err
	}
	epoch := owner.Epoch
	if r.foreign { // The source's owners have used their gaps, so this restore counts as the next takeover.
		epoch++
	}

	var topics []controller.NewTopic
	for _, t := range r.from.Topics {
		topic := restoredTopic(t, r.foreign, len(r.Tier.Image().Nodes), r.clock.Now())
		topic.KeepID = true // Consumer groups refer to their topics by id.
		leaveGap(topic.Origin, t.Partitions, offsetsToSkip(t.Name, epoch))
		topics = append(topics, topic)
	}
	for some := range slices.Chunk(topics, topicsPerCommand) {
		for _, result := range r.Controller.CreateTopics(ctx, some, false) {
			if result.Err != nil && !errors.Is(result.Err, controller.ErrTopicExists) {
				return result.Err
			}
		}
	}
	return nil
}

// decideInheritance returns the state that a restored cluster gives a backup of the bucket's last owner, or "" to leave
// it alone.
//
// A backup that has only begun fails, because this cluster would complete it with other records than it was meant to
// have. A scheduled backup is marked as kept and no longer expires, because it may have records that this cluster
// lacks.
func decideInheritance(b objformat.Backup) objformat.State {
	switch {
	case b.State == objformat.Begun:
		return objformat.Failed
	case b.InRotation():
		return objformat.Kept
	}
	return ""
}

// inheritBackups applies decideInheritance to all backups in the cluster's own bucket.
func (s *Service) inheritBackups(ctx context.Context) error {
	all, _, err := objformat.ListBackups(ctx, s.store)
	if err != nil {
		return err
	}
	for _, b := range all {
		switch decideInheritance(b) {
		case objformat.Failed:
			err = s.mark(ctx, b, objformat.Failed, "its cluster was taken over")
		case objformat.Kept:
			err = objformat.Put(ctx, s.store, b.Key(objformat.Kept), nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
