//go:build unix

package sim

import (
	"strings"
	"testing"
)

func TestAFaultThatWasNotDrawnFailsOnlyOnDemand(t *testing.T) {
	undrawn := Total{Runs: enoughSeeds, Missing: []string{"fault: disk wiped"}}
	for _, c := range []struct {
		total                  Total
		demanded, fails, noted bool
	}{
		{total: undrawn, noted: true},
		{total: undrawn, demanded: true, fails: true},
		{total: Total{Runs: enoughSeeds}, demanded: true},
		{total: Total{Runs: enoughSeeds, Violations: 1}, fails: true},
	} {
		var out strings.Builder
		err := campaignError(simOptions{allFaults: c.demanded}, c.total, &out)
		if (err != nil) != c.fails || strings.HasPrefix(out.String(), "note: ") != c.noted {
			t.Errorf("%+v: %v, %q", c, err, &out)
		}
	}
}
