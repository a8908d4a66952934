package diagnose

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
)

const (
	// queueCheckTime bounds the time that share groups add to a diagnosis, which must work in a failing cluster too.
	queueCheckTime = 2 * time.Second
	maxQueueNotes  = 20
)

// checkQueues returns the notes on the share groups that the user may describe.
func checkQueues(ctx context.Context, s *client.Cluster) []Finding {
	ctx, cancel := context.WithTimeout(ctx, queueCheckTime)
	defer cancel()
	groups, _ := s.Groups(ctx, nil, []string{client.ShareGroup}) // Other findings report nodes that fail.
	var names []string
	for _, g := range groups {
		if g.Type == client.ShareGroup {
			names = append(names, g.Group)
		}
	}
	if len(names) == 0 {
		return nil
	}
	var j checker
	queues, err := s.Queues(ctx, names)
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		queue := queues[name]
		for _, note := range slices.Concat(queue.Notes(name), queue.LimitNotes(name)) {
			j.note(suggestion{advice: note.Advice}, "%s", note.What)
		}
	}
	describe := suggestion{advice: "chronik group describe shows the status of a group."}
	if more := len(j.found) - maxQueueNotes; more > 0 {
		j.found = slices.Delete(j.found, maxQueueNotes, len(j.found))
		j.note(describe, "further notes on share groups were left out: %d", more)
	}
	if err != nil {
		j.note(describe, "some share groups were not checked for dropped jobs and stalls, because no response came within %v", queueCheckTime)
	}
	return j.found
}
