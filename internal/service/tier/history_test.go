package tier

import "testing"

func TestDeletionsAreHeldIfTheBucketHasAnotherHistory(t *testing.T) {
	diverged := func(version int64) historyDecision {
		return historyDecision{version: version + divergenceGap, diverged: true, hold: true, verify: true}
	}
	for name, c := range map[string]struct {
		inBucket int64
		copySeen bool
		want     historyDecision
	}{
		"the bucket has the leader's list":  {109, false, historyDecision{version: 110}},
		"the last lists were not saved":     {101, false, historyDecision{version: 110}},
		"the bucket has no list":            {0, false, historyDecision{version: 110, verify: true}},
		"the bucket has the next version":   {110, false, diverged(110)},
		"the bucket is far ahead":           {500, false, diverged(500)},
		"the list is from an earlier owner": {99, false, historyDecision{version: 110, hold: true}},
		"a copy of the cluster has run":     {109, true, historyDecision{version: 110, hold: true}},
	} {
		got := decideHistory(history{next: 110, epochStart: 100, inBucket: c.inBucket, copySeen: c.copySeen})
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
