package manual

import (
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The commands and the worker of the page print what it shows.
func TestQueues(t *testing.T) {
	long.Test(t)
	t.Parallel()
	open(t).node(t).follow(blocks(t, "docs/queues.md")...)
}

func TestJobsInOrderAndForLater(t *testing.T) {
	long.Test(t)
	t.Parallel()
	open(t).node(t).follow(blocks(t, "docs/jobs.md")...)
}
