package recovery

import (
	"cmp"
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// choose takes the next step of the recoveries in the stage Choosing. It returns what one waits for.
func (r *round) choose(ctx context.Context) error {
	surveys := r.survey(ctx, r.where(inStage(metadata.Choosing)))
	steps, waits := chooseLogs(surveys)
	if err := r.commit(ctx, steps); err != nil {
		return err
	}
	return waits
}

// chooseLogs decides with which logs some partitions continue. A partition waits for every survivor,
// because only an operator may give one up. waits names such a survivor if there is one.
func chooseLogs(surveys []survey) (steps []controller.RecoveryStep, waits error) {
	for _, s := range surveys {
		switch {
		case s.lostErr != nil:
			waits = fmt.Errorf("%w. To give that replica up, %s", s.lostErr, electAdvice(s.ref))
		case s.copying:
			waits = cmp.Or(waits, fmt.Errorf("a replica of %s has yet to give up catching up", nameOf(s.ref)))
		default:
			steps = append(steps, chosenStep(s))
		}
	}
	return steps, waits
}

// chosenStep returns the step that discards all replicas but the one with the best log.
func chosenStep(s survey) controller.RecoveryStep {
	step := stepOf(s.ref.Partition)
	if s.best.Replica == 0 {
		// The survivors are new, and have received nothing. The partition begins again, empty.
		step.To.Number++
		step.Replicas = nil
		step.Node = s.node
		return step
	}
	step.To.Stage = metadata.Settling
	step.To.Term = s.term + metadata.RecoveryGap
	step.Replicas = []uint64{s.best.Replica}
	return step
}
