package backup

import (
	"context"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// schedule is what decideSchedule needs to know beside the backups.
type schedule struct {
	now         time.Time
	trustsClock bool
	interval    time.Duration // backup.interval.ms; no backup is scheduled unless it is positive
	keep        int64         // how many scheduled backups stay
	keepUntil   time.Time     // no backup expires before this time
}

type scheduleAction int

const (
	doNothing scheduleAction = iota
	completeBackup
	expireBackups
	beginBackup
)

// scheduleDecision is the next thing that the backups need.
type scheduleDecision struct {
	do      scheduleAction
	backup  objformat.Backup   // for completeBackup and beginBackup
	expired []objformat.Backup // for expireBackups, the newest first
}

// decideSchedule returns the next step for a listing of backups, which has the oldest first. A
// backup that has begun is completed before any expires, and they expire before another begins.
func decideSchedule(backups []objformat.Backup, sch schedule) scheduleDecision {
	if i := slices.IndexFunc(backups, func(b objformat.Backup) bool { return b.State == objformat.Begun }); i >= 0 {
		return scheduleDecision{do: completeBackup, backup: backups[i]}
	}
	if expired := sch.expired(backups); len(expired) > 0 && sch.now.After(sch.keepUntil) {
		return scheduleDecision{do: expireBackups, expired: expired}
	}
	if sch.isDue(backups) {
		name := objformat.ScheduledPrefix + sch.now.UTC().Format("20060102-150405")
		return scheduleDecision{do: beginBackup, backup: objformat.Backup{Name: name, Began: sch.now}}
	}
	return scheduleDecision{}
}

// counts reports whether a backup counts for the schedule now. A backup with a timestamp in the future, from a clock
// that was ahead, does not count until that time, because it would displace newer backups.
func (sch schedule) counts(b objformat.Backup) bool {
	return b.InRotation() && b.Began.Sub(sch.now) < sch.interval
}

// expired returns the backups to delete, newest first: all scheduled backups except the sch.keep newest, and every
// failed backup that is not the latest backup.
func (sch schedule) expired(backups []objformat.Backup) []objformat.Backup {
	var expired []objformat.Backup
	var counted int64
	for i, b := range slices.Backward(backups) {
		switch {
		case sch.counts(b):
			counted++
			if counted > sch.keep {
				expired = append(expired, b)
			}
		case b.State == objformat.Failed && i < len(backups)-1:
			expired = append(expired, b)
		}
	}
	return expired
}

// isDue reports whether a scheduled backup should begin, because none is younger than the interval.
func (sch schedule) isDue(backups []objformat.Backup) bool {
	recent := func(b objformat.Backup) bool { return sch.counts(b) && sch.now.Sub(b.Began) < sch.interval }
	return sch.interval > 0 && sch.trustsClock && !slices.ContainsFunc(backups, recent)
}

// followSchedule takes the next step that the backups need. Before it acts, it decides a second
// time, with configs and a listing that are up to date.
func (s *Service) followSchedule(ctx context.Context) error {
	if s.decide(s.Tier.BucketState()).do == doNothing {
		return nil
	}
	if _, err := s.Controller.Read(ctx); err != nil {
		return err
	}
	switch d := s.decide(s.Tier.Refresh(ctx)); d.do {
	case completeBackup:
		return s.complete(ctx, d.backup)
	case expireBackups:
		return s.expire(ctx, d.expired)
	case beginBackup:
		return s.mark(ctx, d.backup, objformat.Begun, nil)
	}
	return nil
}

func (s *Service) decide(state *tier.BucketState) scheduleDecision {
	if state.Err != nil {
		return scheduleDecision{}
	}
	return decideSchedule(state.Backups, schedule{
		now:         s.clock.Now(),
		trustsClock: s.TrustsClock(),
		interval:    config.Milliseconds(s.Number(config.BackupInterval)),
		keep:        s.Number(config.BackupKeep),
		keepUntil:   s.keepUntil,
	})
}

// expire deletes backups. If a restore may be reading them, it postpones the deletion by tier.Limits.Check.
func (s *Service) expire(ctx context.Context, expired []objformat.Backup) error {
	now := s.clock.Now()
	if s.restoreRuns(ctx) {
		s.keepUntil = now.Add(s.Tier.Check)
		return nil
	}
	return s.remove(ctx, expired)
}
