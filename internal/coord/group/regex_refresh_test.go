package group

import (
	"fmt"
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

// Other applications create or delete a topic every 2.5 s. The expression matches none of those.
func TestARegexLosesADeniedTopicWhileOtherTopicsChange(t *testing.T) {
	w, c := newWorldWithACLs(t, map[string]int{"t1": 2, "t2": 2})
	a := w.matching("a", "t.", "t1", "t2")
	b := w.matching("b", "t.", "t1", "t2")
	w.beatForAMinute(a, b)
	w.wantTargets("at first", 4)

	a.sees = []string{"t1"}
	b.sees = []string{"t1"}
	for range 720 {
		for _, m := range []*matcher{a, b} {
			w.clock.Advance(2500 * time.Millisecond)
			c.set(map[string]int{"t1": 2, "t2": 2, "other-" + m.id: 1})
			m.send(staying(m.id, m.last))
		}
	}
	w.wantTargets("an hour after the denial", 2)
}

// compatibility.md says that a newly allowed topic is found within 30 s.
func TestARegexFindsANewlyAllowedTopicWhileAMemberIsSilent(t *testing.T) {
	w, c := newWorldWithACLs(t, map[string]int{"t1": 2})
	a := w.matching("a", "t.", "t1")
	b := w.matching("b", "t.", "t1")
	w.beatForAMinute(a, b)

	// Member b has crashed or restarts. The topic is created, and its ACL a moment later.
	c.set(map[string]int{"t1": 2, "t2": 2})
	a.send(staying(a.id, a.last))
	a.sees = []string{"t1", "t2"}
	for range 8 {
		w.clock.Advance(5 * time.Second)
		a.send(staying(a.id, a.last))
	}
	w.wantTargets("40 s after the permission", 4)
}

// All members are one user, and the expression also matches other tenants' topics. The coordinator does nothing else
// while it checks permissions.
func TestARestingRegexGroupDoesNotCheckEachHiddenTopicForEachMember(t *testing.T) {
	const hidden = 2000
	topics := map[string]int{"t1": 2}
	for i := range hidden {
		topics[fmt.Sprint("x", i)] = 1
	}
	w, _ := newWorldWithACLs(t, topics)
	var members []*matcher
	for i := range 100 {
		members = append(members, w.matching(fmt.Sprint("m", i), ".*", "t1"))
	}
	w.beatForAMinute(members...)

	var checks int
	for range 12 {
		w.clock.Advance(5 * time.Second)
		for _, m := range members {
			hb := staying(m.id, m.last)
			hb.Sees = func(topic string) bool {
				checks++
				return topic == "t1"
			}
			m.last = w.consume(hb).ok()
		}
	}
	if checks > 10*hidden {
		t.Errorf("%d permissions were checked in a minute, for %d hidden topics", checks, hidden)
	}
}
