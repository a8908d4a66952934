package tier

import (
	"testing"
	"time"
)

func TestASweepWaitsForItsReasonAndItsTime(t *testing.T) {
	const grace = time.Hour
	for name, c := range map[string]struct {
		sweepState
		want sweepAction
	}{
		"no reason":                {sweepState{baseAge: idleGraces*grace - 1}, waitForSweep},
		"no sweep for a long time": {sweepState{baseAge: idleGraces * grace}, chooseBase},
		"there may be garbage":     {sweepState{wanted: true}, chooseBase},
		"the last sweep failed":    {sweepState{failed: true}, chooseBase},
		"a backup was deleted":     {sweepState{backupDeleted: true}, chooseBase},
		"within the grace":         {sweepState{hasBase: true, baseAge: grace - 1, wanted: true}, waitForSweep},
		"after the grace":          {sweepState{hasBase: true, baseAge: grace}, startSweep},
		"deletions are held":       {sweepState{hasBase: true, baseAge: 100 * grace, held: true}, waitForSweep},
	} {
		if got := decideSweep(c.sweepState, grace); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}

func TestAListIsEmptiedOnlyIfNobodyUsesIt(t *testing.T) {
	for users, want := range map[listUsers]bool{
		{}:                true,
		{replicas: true}:  false,
		{tiering: true}:   false,
		{companion: true}: false,
		{pin: true}:       false,
		{backups: true}:   false,
	} {
		if got := users.none(); got != want {
			t.Errorf("%+v: %v, want %v", users, got, want)
		}
	}
}
