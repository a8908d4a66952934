package multiraft

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
)

func TestProposalsBehindASlowLogShareAnEntry(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	before := c.replica(leader).AppliedIndex()
	c.noLog[leader] = true
	var values []string
	for i := range 20 {
		values = append(values, fmt.Sprint(i))
		c.propose(leader, values[i])
		c.settle()
	}
	c.noLog[leader] = false
	c.settle() // without a tick
	if entries := c.replica(leader).AppliedIndex() - before; entries != proposals.GatherFrom+1 {
		t.Errorf("%d proposals made %d entries", len(values), entries)
	}
	c.expect(values...)
}

// A node does not send a batch again behind one whose outcome is unknown, and a producer with
// acks=0 never does. So the sound followers must get what has gathered behind a hung disk.
func TestGatheredProposalsSurviveAHungDisk(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	c.tick(60)
	c.mustPropose(old, "before")
	c.noLog[old] = true
	var outcomes []*outcome
	for i := range 200 {
		outcomes = append(outcomes, c.propose(old, fmt.Sprint(i)))
		c.settle()
	}
	c.outpace(old)
	for range 6 { // Its clients do not wait for an election timeout.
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
}
