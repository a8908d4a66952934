package change

import (
	"context"
	"fmt"
	"strconv"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

// PauseBalancing pauses or resumes automatic partition balancing. It does not stop drains.
type PauseBalancing struct{ Resume bool }

// Plan implements Change.
func (b PauseBalancing) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	edits := brokerEdits{"": {{Name: config.PartitionBalance, Value: new(strconv.FormatBool(b.Resume))}}}
	if b.Resume {
		p := edits.plan(ctx, c, "partitions move by themselves")
		p.Command = []string{"cluster", "balance", "--resume"}
		return p, nil
	}

	p := edits.plan(ctx, c, "balancing is paused; drains, and reassignments that have started, continue")
	p.Command = []string{"cluster", "balance", "--pause"}
	if o := overview(ctx, c); o != nil {
		for _, id := range o.Drains() {
			p.Warnings = append(p.Warnings, fmt.Sprintf("the drain of node %d is not paused: slow it down with "+
				"chronik reassign throttle, or end it with chronik cluster drain %[1]d --cancel", id))
		}
	}
	return p, nil
}
