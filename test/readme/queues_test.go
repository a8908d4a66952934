package readme

import "testing"

// The commands and the worker of the page print what it shows.
func TestQueues(t *testing.T) {
	t.Parallel()
	open(t).node(t).follow(blocks(t, "docs/queues.md")...)
}
