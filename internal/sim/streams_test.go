package sim

import (
	"testing"

	"github.com/chronik-go/chronik/internal/sim/engine"
)

func TestStreamsMembersUnderFaults(t *testing.T) {
	seed := uint64(firstShareSeed)
	for !hasStreams(seed) {
		seed++
	}
	if r := Run(Options{Seed: seed, Brief: true}); r.Violation != "" || r.Counts["tasks warmed up"] == 0 {
		t.Fatalf("seed %d, with %d warm-ups: %s", seed, r.Counts["tasks warmed up"], r.Violation)
	}
}

// hasStreams repeats the draws of newWorld, so that no other seed has to run.
func hasStreams(seed uint64) bool {
	draw := engine.RandStreams(seed)
	return !drawSettings(draw(4)).busy && draw(9).IntN(3) > 0 && draw(12).IntN(3) == 0
}
