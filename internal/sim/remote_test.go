package sim

import (
	"testing"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestRemoteReplicationKeepsTheGuarantees(t *testing.T) {
	long.Test(t)

	total := engine.Counts{}
	for i := range long.Or[uint64](3, 12) {
		o := Options{Seed: firstRemoteSeed + i}
		r := Run(o)
		total.Add(r.Counts)
		if r.Violation != "" {
			t.Errorf("%s: %s", replayCommand(o, nil, 0), r.Violation)
		}
	}

	for _, name := range []string{appendsWithReferences, "faults of the store"} {
		if total[name] == 0 {
			t.Errorf("no %s", name)
		}
	}
}
