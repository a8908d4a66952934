package diagnose

import (
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// lateUploads and lateBackup are the thresholds for reporting a fault. Uploads may be behind for lateUploads. The last
// complete backup may be as old as two backup intervals plus lateBackup.
const lateUploads, lateBackup = 15 * time.Minute, time.Hour

// BucketFindings returns what an operator should know about object storage and backups.
func BucketFindings(b *client.Bucket) []Finding {
	j := &checker{}
	checkBucket(b, j)
	return j.found
}

// checkBucket adds the findings about object storage. b may be nil.
func checkBucket(b *client.Bucket, j *checker) {
	if b == nil {
		return
	}
	for _, p := range client.BucketProblems(b.BucketUsage) {
		j.bad(suggestion{advice: "They resume automatically once the cause is fixed."}, "object storage operations are failing: %s", p)
	}
	if late := time.Duration(b.Overdue) * time.Second; late > lateUploads {
		j.bad(suggestion{advice: "Check the object store, the network and " + config.RemoteCopyRate + ", before the disks fill."},
			"uploads have been behind for %v", late)
	}
	if b.Restoring > 0 {
		j.bad(suggestion{advice: "Each serves clients once it has its records."}, "partitions that are being restored: %d", b.Restoring)
	}
	n := len(b.Backups)
	done, ok := objformat.LastDone(b.Backups)
	switch age := time.Since(done.Began); {
	case n > 0 && b.Backups[n-1].State == objformat.Failed:
		last := b.Backups[n-1]
		j.bad(suggestion{advice: "Fix the cause, and run chronik backup create again."}, "backup %s has failed: %s", last.Name, last.Note)
	case ok && b.Interval > 0 && (age-lateBackup)/2 > config.Milliseconds(b.Interval):
		j.bad(suggestion{advice: "See what the next one waits for:", action: Action{"backup", "list"}}, "the last backup is %v old", age.Round(time.Minute))
	}
}
