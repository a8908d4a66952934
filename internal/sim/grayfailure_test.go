package sim

import (
	"testing"

	"github.com/chronik-go/chronik/internal/sim/faults"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestEachAilmentIsHiddenOrLeftAlone(t *testing.T) {
	long.Test(t)
	for i, a := range faults.GrayFailures {
		if r := Run(Options{Seed: uint64(len(faults.GrayFailures) + i), Sick: true}); r.Violation != "" {
			t.Errorf("%s, chronik sim --sick --seed %d: %s", a.Name, r.Seed, r.Violation)
		}
	}
}
