package group

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// unequalMatchers returns two members with one expression. Only wide may see t2, and both topics are assigned.
func unequalMatchers(t *testing.T, nodes int) (w *world, narrow, wide *matcher) {
	c := &catalog{}
	c.set(map[string]int{"t1": 2, "t2": 2})
	w = newWorld(t, nodes, func(cfg *Config) {
		cfg.Image = func() *metadata.Image { return c.img }
		cfg.HidesTopics = func() bool { return true }
	})

	wide = w.matching("wide", "t.", "t1", "t2")
	narrow = w.matching("narrow", "t.", "t1")
	w.beatForAMinute(narrow, wide)
	w.wantTargets("at first", 4)
	return w, narrow, wide
}

// wantTargets checks the number of partitions in the group's target assignment.
func (w *world) wantTargets(when string, want int) {
	w.t.Helper()
	var got int
	for _, m := range w.describeConsumer().Members {
		got += len(m.Target)
	}
	if got != want {
		w.t.Errorf("%s, the group is assigned %d partitions, want %d", when, got, want)
	}
}

// A member misses its heartbeats for 40 of its session's 45 seconds, just when the permissions are checked.
func TestARegexKeepsTheTopicsOfAMemberThatPausesWithinItsSession(t *testing.T) {
	w, narrow, wide := unequalMatchers(t, 1)
	for range 8 {
		w.beatForAMinute(narrow, wide)
	}
	for range 11 {
		w.clock.Advance(5 * time.Second)
		narrow.send(staying(narrow.id, narrow.last))
		wide.send(staying(wide.id, wide.last))
	}

	for range 8 {
		w.clock.Advance(5 * time.Second)
		narrow.send(staying(narrow.id, narrow.last))
	}
	wide.send(staying(wide.id, wide.last))
	w.wantTargets("after the pause", 4)

	for range 30 {
		w.beatForAMinute(narrow, wide)
	}
	w.wantTargets("half an hour later", 4)
}

func TestARegexKeepsItsTopicsWhenTheCoordinatorMoves(t *testing.T) {
	w, narrow, wide := unequalMatchers(t, 2)
	w.move(1)
	w.beatForAMinute(narrow, wide)
	w.wantTargets("after the move", 4)

	for range 30 {
		w.beatForAMinute(narrow, wide)
	}
	w.wantTargets("half an hour later", 4)
}
