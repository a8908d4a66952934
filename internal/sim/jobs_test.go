package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// newOrderedTrial is an ordered queue in which "holder" works on the first of three jobs.
func newOrderedTrial(t *testing.T) queueTrial {
	s := newQueueTrial(t)
	s.rules.Ordered = true
	d := s.takes(1, "holder", 1, "0-0#1")
	s.must(s.outcome(1, func(done func(error)) { s.on(1).Confirm(d, s.on(1).Ticket(), done) }))
	return s
}

func TestPlannedChangesOfLeadersPauseNoOrderedQueue(t *testing.T) {
	s := newOrderedTrial(t)
	s.takes(1, "never answered", 1, "1-1#1")
	s.put("a=next")
	s.lead(2, "t")
	s.lead(3, "t")
	s.takes(3, "other", 9, "1-2#1")
	s.must(s.ack(3, "holder", 0, share.Accept))
	s.takes(3, "other", 9, "3-3#1")
}

func TestTheWaitForAFailedLeadersLocksOutlivesAHandover(t *testing.T) {
	s := newOrderedTrial(t)
	s.Kill(1)
	s.lead(2, "t")
	s.takes(2, "other", 9, "")
	s.lead(3, "t")
	s.takes(3, "other", 9, "")
	s.must(s.Run(10 * time.Second))
	s.takes(3, "other", 9, "0-2#1")
}

func TestOrderedJobsUnderFaults(t *testing.T) {
	long.Test(t)
	checked := 0
	for seed := range uint64(4) {
		r := Run(Options{Seed: firstJobSeed + seed})
		if r.Violation != "" {
			t.Fatalf("seed %d: %s", firstJobSeed+seed, r.Violation)
		}
		checked += r.Counts["jobs checked for their order"]
	}
	if t.Logf("%d jobs were checked", checked); checked < 50 {
		t.Error("these are too few")
	}
}
