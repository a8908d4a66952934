//go:build unix

package cli

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The node forgets the job's backoff, and the second worker has never seen the job.
func TestARestartOfTheNodeDoesNotShortenAJobsRetries(t *testing.T) {
	long.Test(t)
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "jobs", "-p", "1")
	must(t, "job\n", "produce", "jobs")
	printsWords(t, 0, "", "", "config alter group:w --set share.delivery.count.limit=2 --set share.auto.offset.reset=earliest")

	began := time.Now()
	printsWords(t, 1, "try1", "", workOnJobs+"-n 1 --exec", "echo try$JOB_ATTEMPT; false")

	closeLeft(t, n)
	defer closeLeft(t, openLeft(t, dir))

	// A new job does not wait behind the retry.
	must(t, "new\n", "produce", "jobs")
	printsWords(t, 0, "try1", "", workOnJobs+"-n 1 --exec", "echo try$JOB_ATTEMPT")

	printsWords(t, 0, "try2", "", workOnJobs+"-n 1 --exec", "echo try$JOB_ATTEMPT")
	if took := time.Since(began); took < 15*time.Second {
		t.Errorf("the attempts were used up after %v", took)
	}
}
