package recovery

import (
	"cmp"
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// choose runs the next step of the recoveries in the stage Choosing. If any recovery must wait, the error says why.
func (r *round) choose(ctx context.Context) error {
	surveys := r.survey(ctx, r.where(inStage(metadata.Choosing)))
	r.compareWithBucket(ctx, surveys, func(s *survey) bool { return s.lostErr == nil && !s.copying })
	steps, waits := chooseLogs(surveys)
	if err := r.commit(ctx, steps); err != nil {
		return err
	}
	return waits
}

// chooseLogs decides with which logs some partitions continue. A partition waits for every survivor and for the bucket,
// because only an operator may give them up. waits says why a partition waits; among several reasons, it prefers a
// reason that needs an operator.
func chooseLogs(surveys []survey) (steps []controller.RecoveryStep, waits error) {
	for _, s := range surveys {
		switch {
		case s.lostErr != nil:
			waits = fmt.Errorf("%w. To give that replica up, %s", s.lostErr, electAdvice(s.ref))
		case s.copying:
			waits = cmp.Or(waits, fmt.Errorf("a replica of %s has yet to give up catching up", nameOf(s.ref)))
		case s.bucketErr != nil:
			waits = fmt.Errorf("the bucket may have more of %s than the survivors: %w. If the bucket is lost, "+
				"see chronik cluster elect --unclean --without-bucket", nameOf(s.ref), s.bucketErr)
		case s.best.Imports:
			waits = cmp.Or(waits, fmt.Errorf("%s gets its records from the bucket, and is at offset %d. "+
				"To give them up, %s --without-bucket", nameOf(s.ref), s.best.End, electAdvice(s.ref)))
		default:
			steps = append(steps, chosenStep(s))
		}
	}
	return steps, waits
}

// chosenStep returns the step that discards all replicas but the one with the best log, or that
// has a new replica import the list.
func chosenStep(s survey) controller.RecoveryStep {
	step := stepOf(s.ref.Partition)
	step.To.Import = nil
	if s.list != nil {
		step.To.Import = &metadata.Import{List: s.list.name, Tiered: s.list.List.Mode == objformat.Tiered}
		step.To.Term = s.term
	}
	if s.list != nil || s.best.Replica == 0 {
		// Without a list, the survivors are new and have received nothing, so the new replica stays empty.
		step.To.Number++
		step.Replicas = nil
		step.Node = s.node
		return step
	}
	step.To.Stage = metadata.Settling
	step.To.WithoutBucket = false
	step.To.Term = s.term + metadata.RecoveryGap
	step.Replicas = []uint64{s.best.Replica}
	return step
}
