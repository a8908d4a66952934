package multiraft

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
)

// A handover need not begin at a tick. What has gathered before it must reach the followers too.
func TestGatheredProposalsSurviveAHandoverBetweenTicks(t *testing.T) {
	for _, gathering := range []bool{false, true} {
		t.Run(fmt.Sprint("gathering=", gathering), func(t *testing.T) {
			c := newCluster(t, 3)
			old := c.leader()
			c.tick(60)
			c.mustPropose(old, "before")
			c.noLog[old] = true
			if !gathering {
				c.replica(old).driver().queue.SetUrgency(proposals.Overdue)
			}
			var outcomes []*outcome
			for i := range 200 {
				outcomes = append(outcomes, c.propose(old, fmt.Sprint(i)))
				c.settle()
			}
			c.replica(old).TransferFor(leadership.DiskStall, -1)
			c.settle()
			for range 100 {
				c.clock.Advance(100 * time.Millisecond)
				c.tick(1)
			}
			next := c.leader()
			if next == old || !errors.Is(outcomes[0].err, ErrUnknownOutcome) {
				t.Fatalf("node %d leads after node %d, and the first outcome is %+v", next, old, outcomes[0])
			}
			if stored := len(c.sm(next).list()) - 1; stored != len(outcomes) {
				t.Errorf("the next leader has %d of %d proposals; the last one ended with: %v", stored, len(outcomes), outcomes[199].err)
			}
		})
	}
}
