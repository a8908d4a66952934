package sim

import (
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestClientsAreServedWithoutAnyOneRack(t *testing.T) {
	long.Test(t)
	for seed := uint64(1); seed <= 10; seed++ {
		if r := Run(Options{Seed: seed, Racks: true}); r.Violation != "" {
			t.Fatalf("chronik sim --scenario racks --seed %d: %s", seed, r.Violation)
		}
	}
}

// A survivor still names the partitioned node as the controller, so an admin client opens a new connection to it.
func TestAnAdminClientLeavesAControllerThatWasJustPartitioned(t *testing.T) {
	long.Test(t)
	if r := Run(Options{Seed: 221, Racks: true}); r.Violation != "" {
		t.Error(r.Violation)
	}
}
