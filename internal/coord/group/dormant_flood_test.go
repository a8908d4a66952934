package group

import (
	"fmt"
	"testing"
	"time"
)

// floodWithoutOffsets plays an application that joins a new group for each task, and commits nothing. For an hour, it
// fills the budget between two expiry checks.
func (w *world) floodWithoutOffsets(prefix string) {
	tasks := 0
	for range 6 {
		w.clock.Advance(w.lead().cfg.Settings.RetentionInterval)
		for ; ; tasks++ {
			join := joining("a", "t")
			join.Group = fmt.Sprintf("%s-%036d", prefix, tasks)
			if w.consume(join).err != nil {
				break
			}

			leave := leaving("a")
			leave.Group = join.Group
			w.consume(leave).ok()
		}
	}
}

func TestLeftoversWithoutOffsetsDoNotLockOutADormantGroup(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 1})
	w.lead().cfg.Limits.Bytes = 100_000
	workers := memberOpsByType[TypeClassic]
	workers.leave(w, workers.mustJoin(w, "first"))

	w.floodWithoutOffsets("task")
	w.leaveGroupsBehind()

	if _, err := workers.join(w, "restarted"); err != nil {
		t.Error(err)
	}
}

// The group stops when the leftovers have already filled the memory for dormant groups.
func TestAGroupInLongerUseIsRememberedAmidLeftoversAndFailovers(t *testing.T) {
	for name, beforeItStops := range map[string]func(*world){
		"it has run for longer":     func(w *world) { w.clock.Advance(time.Second) },
		"its coordinator has moved": func(w *world) { w.move(1) },
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 3, map[string]int{"t": 1})
			for _, n := range w.nodes {
				n.cfg.Limits.Bytes = 100_000
			}
			checks := 2 * w.lead().cfg.Settings.RetentionInterval
			w.floodWithoutOffsets("early")
			w.clock.Advance(checks)

			w.consume(joining("a", "t")).ok()
			beforeItStops(w)
			w.consume(leaving("a")).ok()
			w.clock.Advance(checks)

			w.move(2)
			w.floodWithoutOffsets("late")
			w.leaveGroupsBehind()
			w.consume(joining("b", "t")).ok()
		})
	}
}
