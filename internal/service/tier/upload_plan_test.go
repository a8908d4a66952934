package tier

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
)

func TestRecordsThatFillNoObjectNeedAReason(t *testing.T) {
	for name, c := range map[string]struct {
		backlog
		goal      int64
		filesWait bool
		want      int64
	}{
		"no reason":                     {backlog{}, 5, false, 5},
		"the interval has passed":       {backlog{intervalPassed: true}, 5, false, 20},
		"a local file waits":            {backlog{}, 5, true, 20},
		"the last goal is not reached":  {backlog{intervalPassed: true}, 12, true, 12},
		"a backup waits":                {backlog{pinned: true, pinEnd: 15}, 12, false, 15},
		"a transaction blocks a backup": {backlog{pinned: true, pinEnd: 21}, 5, false, 5},
	} {
		c.from, c.limit = 10, 20
		if got := c.nextGoal(c.goal, func() bool { return c.filesWait }); got != c.want {
			t.Errorf("%s: goal %d, want %d", name, got, c.want)
		}
	}
}

func TestACompactedLogIsUploadedAtIntervalsAndForBackups(t *testing.T) {
	for name, c := range map[string]struct {
		backlog
		stale, want bool
	}{
		"within the interval":           {backlog{limit: 5}, true, false},
		"nothing has changed":           {backlog{intervalPassed: true}, false, false},
		"new records":                   {backlog{intervalPassed: true, limit: 5}, false, true},
		"a pass of compaction":          {backlog{intervalPassed: true}, true, true},
		"a backup lacks records":        {backlog{limit: 5, pinned: true, pinEnd: 5}, false, true},
		"a backup lacks nothing":        {backlog{from: 3, limit: 5, pinned: true, pinEnd: 3}, false, false},
		"a backup after a pass":         {backlog{from: 3, limit: 5, pinned: true, pinEnd: 3}, true, true},
		"a transaction blocks a backup": {backlog{limit: 5, pinned: true, pinEnd: 6}, true, false},
	} {
		if got := c.replacementIsDue(c.stale); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestALagOfZeroDelaysNoUpload(t *testing.T) {
	for lag, want := range map[partition.Retention]bool{
		{Age: -1, Bytes: -1}:          false,
		{Age: 0, Bytes: 1}:            false,
		{Age: time.Second, Bytes: 0}:  false,
		{Age: -1, Bytes: 1}:           true,
		{Age: time.Second, Bytes: -1}: true,
	} {
		if got := delaysUploads(lag); got != want {
			t.Errorf("%+v: %v, want %v", lag, got, want)
		}
	}
}
