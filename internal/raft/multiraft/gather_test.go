package multiraft

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestWhenProposalsGather(t *testing.T) {
	for name, c := range map[string]struct {
		pipeline
		want bool
	}{
		"idle":                          {pipeline{}, false},
		"one entry is being written":    {pipeline{entries: 1, writing: true}, false},
		"the log is behind":             {pipeline{entries: 2, writing: true}, true},
		"the applier is behind":         {pipeline{entries: 2, applying: true}, true},
		"only the followers are behind": {pipeline{entries: 100}, false},
		"a tick has come":               {pipeline{entries: 2, writing: true, overdue: true}, false},
		"enough has gathered":           {pipeline{entries: 2, writing: true, queuedBytes: gatherBytes}, false},
	} {
		if got := c.gathers(); got != c.want {
			t.Errorf("%s: gathers is %v", name, got)
		}
	}
}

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
	if entries := c.replica(leader).AppliedIndex() - before; entries != gatherFrom+1 {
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
