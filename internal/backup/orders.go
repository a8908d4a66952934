package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/tier"
	"github.com/chronik-go/chronik/internal/transport"
)

const (
	// scheduled begins the names of the backups that the cluster makes and deletes by itself.
	scheduled = "scheduled-"
	// maxBackups bounds the backups of users. Each sweep reads a list for each.
	maxBackups = 2000
	// firstLook bounds an order's wait for the store, so that its client hears the reason.
	firstLook = 8 * time.Second
)

// Carry implements broker.Backups. Any node carries an order out.
func (s *Service) Carry(ctx context.Context, o remote.Order) error {
	limited, cancel := clock.WithTimeout(ctx, s.clock, firstLook)
	defer cancel()
	seen := s.Tier.Look(limited)
	for seen.Err == tier.ErrUnclaimed { // The cluster has just begun, or has older nodes.
		if err := s.Controller.RequireVersion(ctx, transport.BucketVersion); err != nil {
			return err
		}
		if clock.Sleep(ctx, s.clock, s.Tier.Tick/4) != nil {
			break
		}
		seen = s.Tier.Look(ctx)
	}
	named := slices.DeleteFunc(slices.Clone(seen.Backups), func(b remote.Backup) bool { return b.Name != o.Create+o.Delete })
	switch {
	case seen.Err != nil:
		return seen.Err
	case o.Restore != "":
		return s.restoreTopic(ctx, o)
	case o.Delete != "" && len(named) == 0:
		return fmt.Errorf("there is no backup named %.120q", o.Delete)
	case o.Delete != "" && named[0].State == remote.Done && s.Status(ctx, remote.Query{}).Restoring > 0:
		return errors.New("partitions are being restored, perhaps from this backup: wait for them, or delete their topics")
	case o.Delete != "":
		return s.remove(ctx, named)
	case strings.HasPrefix(o.Create, scheduled):
		return fmt.Errorf("names that begin with %q are for the backups that the cluster makes and deletes by itself", scheduled)
	case slices.ContainsFunc(named, func(b remote.Backup) bool { return b.State != remote.Failed }):
		return fmt.Errorf("a backup named %q exists: delete it, or choose another name", o.Create)
	case len(seen.Backups) >= maxBackups:
		return fmt.Errorf("the bucket has %d backups: delete some first", len(seen.Backups))
	}
	if err := cmp.Or(remote.CheckBackupName(o.Create), s.remove(ctx, named)); err != nil {
		return err
	}
	return s.mark(ctx, remote.Backup{Name: o.Create, Began: s.clock.Now()}, remote.Begun, nil)
}

// mark gives a backup a state, and tells the nodes.
func (s *Service) mark(ctx context.Context, b remote.Backup, state remote.State, document any) error {
	defer s.ask(ctx, Question{Look: true}) // A write that has failed may have had its effect.
	return remote.Put(ctx, s.store, b.Key(state), document)
}

// remove deletes backups. Sweeps and tidy delete what they leave.
func (s *Service) remove(ctx context.Context, all []remote.Backup) error {
	if len(all) > 0 {
		defer s.ask(ctx, Question{Look: true})
	}
	for _, b := range all {
		if err := s.store.Delete(ctx, b.Key(remote.Begun)); err != nil {
			return err
		}
		s.log.Info("a backup is deleted", "backup", b.Name)
	}
	return nil
}

// keepBackups does the next thing that the backups need. It checks its reason by a fresh look.
func (s *Service) keepBackups(ctx context.Context) error {
	if s.next(s.Tier.Sight()) == nil {
		return nil
	}
	if _, err := s.Controller.Read(ctx); err != nil {
		return err
	}
	if do := s.next(s.Tier.Look(ctx)); do != nil {
		return do(ctx)
	}
	return nil
}

// next returns that thing, or nil.
func (s *Service) next(seen *tier.Sight) func(context.Context) error {
	if seen.Err != nil {
		return nil
	}
	if i := slices.IndexFunc(seen.Backups, func(b remote.Backup) bool { return b.State == remote.Begun }); i >= 0 {
		return func(ctx context.Context) error { return s.make(ctx, seen.Backups[i]) }
	}
	now, interval := s.clock.Now(), config.Milliseconds(s.Number(config.BackupInterval))
	due, keep := interval > 0 && s.TrustsClock(), s.Number(config.BackupKeep)
	var outdated []remote.Backup
	for i, b := range slices.Backward(seen.Backups) {
		// One from a clock that was ahead waits for its time, or it would displace the later ones.
		own := strings.HasPrefix(b.Name, scheduled) && b.State == remote.Done && !b.Kept && b.Began.Sub(now) < interval
		if own {
			keep, due = keep-1, due && now.Sub(b.Began) >= interval
		}
		if own && keep < 0 || b.State == remote.Failed && i < len(seen.Backups)-1 {
			outdated = append(outdated, b)
		}
	}
	switch {
	case len(outdated) > 0 && now.After(s.spareUntil):
		return func(ctx context.Context) error {
			if s.Status(ctx, remote.Query{}).Restoring > 0 { // A restore may be reading them.
				s.spareUntil = now.Add(s.Tier.Check)
				return nil
			}
			return s.remove(ctx, outdated)
		}
	case due:
		b := remote.Backup{Name: scheduled + now.UTC().Format("20060102-150405"), Began: now}
		return func(ctx context.Context) error { return s.mark(ctx, b, remote.Begun, nil) }
	}
	return nil
}
