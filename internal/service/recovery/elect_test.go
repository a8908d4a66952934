package recovery

import (
	"fmt"
	"testing"
)

func (e *election) text() string {
	switch {
	case e == nil:
		return "nothing"
	case e.step != nil:
		return fmt.Sprintf("recovery %d keeps %v, gives up nodes %v", e.step.To.Number, e.step.Replicas, e.result.Lost)
	case e.result.Skipped:
		return "skipped"
	}
	return fmt.Sprintf("awaits recovery %d", e.number)
}

func TestAnElectionGivesUpOnlyReplicasThatAreGone(t *testing.T) {
	log := holds(1, 5, 10, 100)
	all := electionRules{self: 9}
	named := electionRules{self: 9, named: true}
	witnessed := electionRules{self: 9, witnesses: map[int32]int32{3: 1}}
	for _, c := range []struct {
		name    string
		survey  survey
		rules   electionRules
		want    string
		refusal string
	}{
		{"two are down", surveyed(log, down(2), down(3)), all, "recovery 1 keeps [11], gives up nodes [2 3]", ""},
		{"one is fenced", surveyed(log, down(2), fenced(3)), all, "recovery 1 keeps [11], gives up nodes [2 3]", ""},
		{"a leader was elected", surveyed(log, leads(1), slow(3)), all, "nothing", ""},
		{"one is slow", surveyed(log, down(2), slow(3)), all, "nothing", "try again, or upgrade or stop that node"},
		{"another node reaches one", surveyed(log, down(2), down(3)), witnessed, "nothing", "and node 1 reaches it"},
		{"one is only closed", surveyed(log, down(2), closed(3)), all, "nothing", "but may be intact"},
		{"the closed one was given up", surveyed(log, closed(3), givenUp(13)), all,
			"recovery 1 keeps [11 12], gives up nodes [3]", ""},
		{"no log survives", surveyed(down(1), down(2), closed(3)), all, "skipped", ""},
		{"no log of a named partition survives", surveyed(down(1), down(2), down(3)), named,
			"recovery 1 keeps [], gives up nodes [1 2 3]", ""},
		{"a recovery is pending", surveyed(choosing, log, leads(1)), all, "awaits recovery 1", ""},
		{"a pending recovery has lost a survivor", surveyed(choosing, log, down(3)), all,
			"recovery 2 keeps [11 12], gives up nodes [3]", ""},
	} {
		e, err := planElection(c.survey, c.rules)
		checkError(t, c.name, err, c.refusal)
		if got := e.text(); got != c.want {
			t.Errorf("%s: %s, want: %s", c.name, got, c.want)
		}
	}
}
