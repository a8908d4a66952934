package coord

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// cut cuts a node off, which leads and does not notice it. Another node leads instead.
func (w *world) cut(node, next int) {
	w.log.cutOff, w.log.believed = map[int]bool{node: true}, w.log.term
	w.lead(next)
	w.settle()
}

func TestNodeThatIsCutOffAnswersNothingFromMemory(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.get(0, "a").is("1", nil)
	w.cut(0, 1)
	w.put(1, "a", "2").is("", nil)
	w.get(0, "a").is("", ErrNotCoordinator)
	var got error
	w.nodes[0].AskAll(func(State) {}, func(err error) { got = err })
	if !errors.Is(got, ErrNotAvailable) {
		t.Errorf("a list of all is answered with %v", got)
	}
	w.get(1, "a").is("2", nil)
}

// Only answers that may be out of date are given without a round, and only for a while.
func TestRecentAnswersNeedNoRound(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.clock.Advance(time.Second)
	w.getRecent(0, "a", 2*time.Second).is("1", nil)
	if w.log.asked != 0 {
		t.Errorf("%d rounds", w.log.asked)
	}
	w.clock.Advance(time.Second)
	w.cut(0, 1)
	w.getRecent(0, "a", 2*time.Second).is("", ErrNotCoordinator)
}

func TestAnswersShareARound(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "a", "1").is("", nil)
	w.log.slow = true
	first := w.get(0, "a")
	var others []*answer
	for range 100 {
		others = append(others, w.get(0, "a"))
	}
	first.waits()
	w.log.rounds[0](nil)
	first.is("1", nil)
	others[0].waits() // The first round was begun before this request came.
	w.log.rounds[1](nil)
	for _, a := range others {
		a.is("1", nil)
	}
	if w.log.asked != 2 {
		t.Errorf("%d rounds for 101 requests", w.log.asked)
	}
}

// An answer that follows from a write waits for the write alone. That also confirms other answers,
// if they were requested before.
func TestWritesConfirmAnswers(t *testing.T) {
	w := newWorld(t, 1)
	waiting := w.await(0, "a")
	w.put(0, "a", "1").is("", nil)
	waiting.is("1", nil)
	if w.log.asked != 0 {
		t.Errorf("%d rounds", w.log.asked)
	}
}

func TestAnswersWithoutAQuorum(t *testing.T) {
	w := newWorld(t, 1)
	w.log.slow = true
	lost, dropped, behind := w.get(0, "a"), w.get(0, "a"), w.get(0, "a")
	w.log.rounds[0](multiraft.ErrOverloaded)
	lost.is("", ErrNotAvailable)
	w.lead(0)
	w.log.rounds[1](nil)
	dropped.is("", ErrNotCoordinator)
	behind.is("", ErrNotCoordinator)
}

// The leadership has left and returned, and another node has written in between. A quorum then
// confirms the new term, of which the State knows nothing.
func TestConfirmationIsBoundToTheTerm(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.log.slow = true
	old := w.get(0, "a")
	w.lead(1)
	w.nodes[1].Observe()
	for w.nodes[1].Step() {
	}
	w.put(1, "a", "2").is("", nil)
	w.lead(0)
	w.log.rounds[0](nil)
	old.is("", ErrNotCoordinator)
}
