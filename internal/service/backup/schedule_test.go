package backup

import (
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)

type backups = []objformat.Backup

// byUser returns a user's backup that began so many minutes before noon.
func byUser(minutes time.Duration, state objformat.State) objformat.Backup {
	return objformat.Backup{Name: "mine", Began: noon.Add(-minutes * time.Minute), State: state}
}

// bySchedule is byUser for a scheduled backup.
func bySchedule(minutes time.Duration, state objformat.State) objformat.Backup {
	b := byUser(minutes, state)
	b.Name = objformat.ScheduledPrefix + b.Began.Format("20060102-150405")
	return b
}

func kept(b objformat.Backup) objformat.Backup {
	b.Kept = true
	return b
}

func TestTheScheduleBeginsAndExpiresBackups(t *testing.T) {
	done := func(minutes time.Duration) objformat.Backup { return bySchedule(minutes, objformat.Done) }
	failed := func(minutes time.Duration) objformat.Backup { return bySchedule(minutes, objformat.Failed) }
	expire := func(all ...objformat.Backup) scheduleDecision {
		return scheduleDecision{do: expireBackups, expired: all}
	}
	begin := scheduleDecision{do: beginBackup, backup: objformat.Backup{Name: "scheduled-20260304-120000", Began: noon}}
	nothing := scheduleDecision{}

	hourly := schedule{now: noon, trustsClock: true, interval: time.Hour, keep: 2}
	off, wrongClock, restoring := hourly, hourly, hourly
	off.interval = 0
	wrongClock.trustsClock = false
	restoring.keepUntil = noon.Add(time.Second)

	for name, c := range map[string]struct {
		schedule
		backups
		want scheduleDecision
	}{
		"the first backup":            {hourly, nil, begin},
		"no schedule":                 {off, nil, nothing},
		"a clock that is not trusted": {wrongClock, nil, nothing},
		"within the interval":         {hourly, backups{done(59)}, nothing},
		"after the interval":          {hourly, backups{done(60)}, begin},
		"a user's does not count":     {hourly, backups{byUser(1, objformat.Done)}, begin},
		"a failed one does not count": {hourly, backups{done(90), done(70), failed(1)}, begin},

		"old ones expire":             {hourly, backups{done(9), done(8), done(7), done(6)}, expire(done(8), done(9))},
		"expiry comes first":          {hourly, backups{done(90), done(80), done(70)}, expire(done(90))},
		"a restore delays expiry":     {restoring, backups{done(90), done(80), done(70)}, begin},
		"a user's never expires":      {hourly, backups{byUser(9, objformat.Done), done(8), done(7)}, nothing},
		"a kept one never expires":    {hourly, backups{kept(done(9)), done(8), done(7)}, nothing},
		"an old failure expires":      {hourly, backups{done(9), failed(8), done(7)}, expire(failed(8))},
		"a future one displaces none": {hourly, backups{done(9), done(8), done(-60)}, nothing},
		"a future one delays none":    {hourly, backups{done(-60)}, begin},

		"one that has begun comes first": {
			hourly, backups{done(9), done(8), done(7), byUser(6, objformat.Begun), byUser(5, objformat.Begun)},
			scheduleDecision{do: completeBackup, backup: byUser(6, objformat.Begun)},
		},
	} {
		if got := decideSchedule(c.backups, c.schedule); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
