package diagnose

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestTheStatusReportsClocks(t *testing.T) {
	for want, c := range map[string]adminapi.Clock{
		"node 3 is 2h0m0s behind the cluster's time": {Node: 3, SkewMillis: -7_200_000, Confirmed: true, Wrong: true},
		"node 3 is 6s ahead of node 1":               {Node: 3, SkewMillis: 6000},
		"the clock of node 3 has jumped":             {Node: 3, PostponedMillis: 1000},
	} {
		o := &Overview{health: adminapi.Health{Node: 1, Clocks: []adminapi.Clock{{Node: 1}, {Node: 2, SkewMillis: 900}, c}}}
		var j checker
		o.checkClocks(&j)
		if len(j.found) != 1 || !strings.Contains(j.found[0].What, want) || j.found[0].Bad != c.Wrong {
			t.Errorf("got %+v, want %q", j.found, want)
		}
	}
}
