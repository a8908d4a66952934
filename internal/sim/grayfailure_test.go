package sim

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/sim/faults"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestEachAilmentIsHiddenOrLeftAlone(t *testing.T) {
	long.Test(t)
	for i, a := range faults.GrayFailures {
		if r := Run(Options{Seed: uint64(len(faults.GrayFailures) + i), Sick: true}); r.Violation != "" {
			t.Errorf("%s, chronik sim --scenario degraded --seed %d: %s", a.Name, r.Seed, r.Violation)
		}
	}
}

// The seeds draw several lengths of the stalls.
func TestEqualStallsChangeNoLeader(t *testing.T) {
	long.Test(t)
	kind := slices.IndexFunc(faults.GrayFailures, func(f faults.GrayFailure) bool { return f.Name == faults.EqualStalls })
	for round := 2; round < 8; round++ {
		if r := Run(Options{Seed: uint64(round*len(faults.GrayFailures) + kind), Sick: true}); r.Violation != "" {
			t.Errorf("chronik sim --scenario degraded --seed %d: %s", r.Seed, r.Violation)
		}
	}
}
