package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

const (
	// maxBackups is the number of backups at which users can create no more.
	// A sweep reads one list for each backup.
	maxBackups = 2000
	// storeTimeout bounds a command's first wait for the object store, so that the client gets the store's error in
	// time.
	storeTimeout = 8 * time.Second
)

// Execute implements broker.Backups. Any node can execute a command.
func (s *Service) Execute(ctx context.Context, cmd adminapi.BucketCommand) error {
	backups, err := s.awaitBackups(ctx)
	if err != nil {
		return err
	}
	switch {
	case cmd.Repair != nil:
		return s.repair(ctx, cmd.From, *cmd.Repair)
	case cmd.Restore != "":
		return s.restoreTopic(ctx, cmd)
	case cmd.Delete != "":
		return s.deleteBackup(ctx, cmd, backups)
	}
	return s.createBackup(ctx, cmd.Create, backups)
}

// awaitBackups returns a fresh listing of the backups. If the cluster has just started, it claims
// the bucket first.
func (s *Service) awaitBackups(ctx context.Context) ([]objformat.Backup, error) {
	limited, cancel := clock.WithTimeout(ctx, s.clock, storeTimeout)
	defer cancel()
	state := s.Tier.Refresh(limited)
	for errors.Is(state.Err, tier.ErrUnclaimed) {
		// The controller claims it too, but only a claim by this node can tell the client why it fails.
		if err := s.claim(ctx, false); err != nil {
			return nil, err
		}
		if clock.Sleep(ctx, s.clock, s.Tier.Tick/4) != nil {
			break
		}
		state = s.Tier.Refresh(ctx)
	}
	return state.Backups, state.Err
}

// withName returns the backups that have the given name.
func withName(all []objformat.Backup, name string) []objformat.Backup {
	return slices.DeleteFunc(slices.Clone(all), func(b objformat.Backup) bool { return b.Name != name })
}

// decideCreate returns an error if a user may not create a backup with the given name. Otherwise it returns the failed
// backups that the new one replaces.
func decideCreate(name string, all []objformat.Backup) (replaced []objformat.Backup, err error) {
	named := withName(all, name)
	switch {
	case strings.HasPrefix(name, objformat.ScheduledPrefix):
		return nil, fmt.Errorf("names that begin with %q are for the backups that the cluster makes "+
			"and deletes by itself", objformat.ScheduledPrefix)
	case slices.ContainsFunc(named, func(b objformat.Backup) bool { return b.State != objformat.Failed }):
		return nil, fmt.Errorf("a backup named %q exists: delete it, or choose another name", name)
	case len(all) >= maxBackups:
		return nil, fmt.Errorf("the bucket has %d backups: delete some first", len(all))
	}
	if err := objformat.CheckBackupName(name); err != nil {
		return nil, err
	}
	return named, nil
}

// createBackup begins a backup. The controller completes it.
func (s *Service) createBackup(ctx context.Context, name string, all []objformat.Backup) error {
	replaced, err := decideCreate(name, all)
	if err != nil {
		return err
	}
	if err := s.remove(ctx, replaced); err != nil {
		return err
	}
	return s.mark(ctx, objformat.Backup{Name: name, Began: s.clock.Now()}, objformat.Begun, nil)
}

// decideDelete returns the backups that a command deletes. There is at least one, or an error.
func decideDelete(cmd adminapi.BucketCommand, all []objformat.Backup) ([]objformat.Backup, error) {
	if cmd.Create != "" {
		return nil, errors.New("a command can't both create and delete a backup: send two commands")
	}
	named := withName(all, cmd.Delete)
	if len(named) == 0 {
		return nil, fmt.Errorf("there is no backup named %.120q", cmd.Delete)
	}
	return named, nil
}

// deleteBackup deletes what decideDelete returns, unless a restore may be reading it.
func (s *Service) deleteBackup(ctx context.Context, cmd adminapi.BucketCommand, all []objformat.Backup) error {
	named, err := decideDelete(cmd, all)
	if err != nil {
		return err
	}
	if named[0].State == objformat.Done && s.restoreRuns(ctx) {
		return errors.New("partitions are being restored, perhaps from this backup: " +
			"wait for them, or delete their topics")
	}
	return s.remove(ctx, named)
}

// mark writes the object that puts a backup into the given state, with document as its content. It then asks all nodes
// to list the backups again.
func (s *Service) mark(ctx context.Context, b objformat.Backup, state objformat.State, document any) error {
	defer s.refreshAll(ctx) // Even a write that has failed may have taken effect.
	return objformat.Put(ctx, s.store, b.Key(state), document)
}

// remove deletes backups, and asks all nodes to list the backups again. Sweeps and cleanUp later delete the objects
// that the backups leave behind.
func (s *Service) remove(ctx context.Context, backups []objformat.Backup) error {
	if len(backups) == 0 {
		return nil
	}
	defer s.refreshAll(ctx)
	for _, b := range backups {
		if err := s.store.Delete(ctx, b.Key(objformat.Begun)); err != nil {
			return err
		}
		s.log.Info("a backup is deleted", "backup", b.Name)
	}
	return nil
}
