package diagnose

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestABudgetIsAFaultOnlyWhileClientsFail(t *testing.T) {
	for _, c := range []struct {
		holder             string
		rejecting, command bool
	}{
		{holder: "job-*", command: true},
		{holder: "job-*", rejecting: true, command: true},
		{holder: "*"},
		{holder: "it's-*"},
	} {
		b := adminapi.Budget{Name: adminapi.GroupMemory, Used: 85, Limit: 100, Holder: c.holder, HolderItems: 2}
		o := &Overview{nodes: []*Node{{ID: 1}, {ID: 2}}}
		o.nodes[0].containment.Budgets = []adminapi.Budget{b}
		b.Rejecting = c.rejecting
		o.nodes[1].containment.Budgets = []adminapi.Budget{b}

		var j checker
		o.checkBudgets(&j)
		if len(j.found) != 1 {
			t.Fatalf("%+v: %+v", c, j.found)
		}
		if f := j.found[0]; f.Bad != c.rejecting || !strings.Contains(f.What, c.holder) || strings.Contains(f.Do, "--match") != c.command {
			t.Errorf("%+v: %+v", c, f)
		}
	}
}

func TestAnUnstableGroupIsNotedOnceWithItsClient(t *testing.T) {
	last := adminapi.Rebalance{Reason: adminapi.RebalanceTimeout, Client: "slow-app", Host: "/192.0.2.1"}
	report := adminapi.Containment{Unstable: []adminapi.UnstableGroup{{Group: "g", Times: 5, Last: last}}}
	o := &Overview{nodes: []*Node{{ID: 1, containment: report}, {ID: 2, containment: report}}}

	var j checker
	o.checkRebalances(&j)
	if len(j.found) != 1 {
		t.Fatalf("%+v", j.found)
	}
	if f := j.found[0]; f.Bad || !strings.Contains(f.What, `"slow-app" at 192.0.2.1`) || !strings.Contains(f.Do, "max.poll.interval.ms") {
		t.Errorf("%+v", f)
	}
}
