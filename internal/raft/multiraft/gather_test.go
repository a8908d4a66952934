package multiraft

import (
	"fmt"
	"testing"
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
