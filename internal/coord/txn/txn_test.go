package txn

import (
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

func TestATransactionEndsInAllItsPartitions(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	number := w.join("a", p, false, 2, 1).ok()
	if again := w.join("a", p, true, 1).ok(); again != number {
		t.Errorf("number %d, and then %d", number, again)
	}
	w.join("a", p, true, 3).is(ErrNotInTransaction)
	if next := w.finish("a", p, true, false).ok(); next != p {
		t.Errorf("the producer goes on as %v, it was %v", next, p)
	}
	e := partition.Ending{ProducerID: p.id, Epoch: p.epoch, Commit: true, CoordinatorEpoch: 1, Number: number}
	if len(w.markers) != 2 || w.markers[0] != (marker{Partition{Topic: "t", Index: 1}, e}) || w.markers[1] != (marker{Partition{Topic: "t", Index: 2}, e}) {
		t.Errorf("markers %+v", w.markers)
	}
	w.stateIs("a", CompleteCommit)
	if s := w.nodes[0].Stats(); s.Committed != 1 || s.Aborted != 0 || s.Open != 0 {
		t.Errorf("counted %+v", s)
	}
	w.finish("a", p, true, false).ok() // a repeated request
	w.finish("a", p, false, false).is(ErrState)
	if second := w.join("a", p, false, 1).ok(); second <= number {
		t.Errorf("the next transaction has number %d after %d", second, number)
	}
}

// With transaction version 2 each transaction has an epoch of its own.
func TestTheEndRaisesTheEpoch(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.finish("a", p, true, true).is(ErrState) // nothing to commit
	w.join("a", p, false, 1).ok()
	next := w.finish("a", p, true, true).ok()
	if next != (who{p.id, p.epoch + 1}) || w.markers[0].Epoch != next.epoch {
		t.Errorf("%v goes on as %v, with the marker %+v", p, next, w.markers[0])
	}
	if again := w.finish("a", p, true, true).ok(); again != next {
		t.Errorf("a repeated request is answered with %v, not %v", again, next)
	}
	w.finish("a", p, false, true).is(ErrState)
	w.join("a", p, false, 1).is(ErrFenced)
	if last := w.finish("a", next, false, true).ok(); last.epoch != next.epoch+1 {
		t.Errorf("an abort of nothing leads to %v", last)
	}
	if len(w.markers) != 1 {
		t.Errorf("markers %+v", w.markers)
	}
}

// A producer may abort a transaction that has no partition yet, because the one before is still
// being completed.
func TestAnAbortWaitsForTheTransactionBefore(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.join("a", p, false, 1).ok()
	w.away = true
	next := w.finish("a", p, true, true).ok()
	late := w.finish("a", next, false, true)
	w.clock.Advance(holdTime)
	late.is(ErrConcurrent)
	abort := w.finish("a", next, false, true)
	abort.waits()
	w.away = false
	w.clock.Advance(holdTime - time.Millisecond)
	if last := abort.ok(); last != (who{p.id, next.epoch + 1}) {
		t.Errorf("%v goes on as %v", next, last)
	}
	w.stateIs("a", CompleteAbort)
}

func TestANewProducerFencesTheOneBefore(t *testing.T) {
	w := newWorld(t, 1)
	old := w.init("a", anew).ok()
	w.join("a", old, false, 1).ok()
	p := w.init("a", anew).ok()
	if p.id != old.id || p.epoch <= old.epoch || len(w.markers) != 1 || w.markers[0].Commit || w.markers[0].Epoch <= old.epoch {
		t.Errorf("%v follows %v, markers %+v", p, old, w.markers)
	}
	w.join("a", old, false, 1).is(ErrFenced)
	w.finish("a", old, true, false).is(ErrFenced)
	w.init("a", old).is(ErrFenced)

	// The same producer raises its epoch, and asks again because it got no answer (KIP-360).
	next := w.init("a", p).ok()
	if again := w.init("a", p).ok(); again != next || next.epoch != p.epoch+1 {
		t.Errorf("%v was followed by %v and then by %v", p, next, again)
	}
	w.init("b", who{77, 1}).ok() // an id that has expired: the producer gets a new one
}

// The next coordinator's clock may be far behind. A transaction must not stay open for the
// difference.
func TestATransactionTimesOutWhateverTheClocksSay(t *testing.T) {
	w := newWorld(t, 2)
	w.ahead = time.Hour
	p := w.init("a", anew).ok()
	w.join("a", p, false, 1).ok()
	w.lead(1)
	w.clock.Advance(59 * time.Second)
	w.join("a", p, false, 2).ok() // which does not begin the timeout anew
	w.clock.Advance(2 * time.Second)
	w.stateIs("a", CompleteAbort)
}

// A producer goes on after its transaction has timed out. With transaction version 2 an abort is
// enough: its answer has the new epoch.
func TestAProducerGoesOnAfterATimeout(t *testing.T) {
	for _, raises := range []bool{false, true} {
		w := newWorld(t, 2)
		old := w.init("a", anew).ok()
		w.join("a", old, false, 1).ok()
		w.clock.Advance(time.Minute)
		w.lead(1) // The next coordinator knows of the timeout, too.
		w.join("a", old, false, 1).is(ErrFenced)
		var p who
		if raises {
			w.finish("a", old, true, true).is(ErrState)
			p = w.finish("a", old, false, true).ok()
		} else {
			w.finish("a", old, false, false).is(ErrFenced)
			p = w.init("a", old).ok()
			if again := w.init("a", old).ok(); again != p {
				t.Errorf("%v goes on as %v, and as %v when it asks again", old, p, again)
			}
		}
		w.join("a", p, false, 1).ok()
		w.finish("a", p, true, raises).ok()

		next := w.init("a", anew).ok()
		w.init("a", p).is(ErrFenced)
		w.join("a", next, false, 1).ok()
	}
}

// A producer sends InitProducerId during its transaction, and the answer is lost.
func TestAnInitDuringATransactionCanBeRepeated(t *testing.T) {
	w := newWorld(t, 1)
	old := w.init("a", anew).ok()
	for _, epoch := range []int16{0, maxEpoch - 1, maxEpoch} {
		for old.epoch < epoch {
			old = w.init("a", old).ok()
		}
		w.join("a", old, false, 1).ok()
		next := w.init("a", old).ok()
		if again := w.init("a", old).ok(); again != next {
			t.Errorf("%v goes on as %v, and as %v when it asks again", old, next, again)
		}
		w.join("a", next, false, 1).ok()
		w.finish("a", next, true, false).ok()
		old = next
	}
}

func TestATransactionTimesOut(t *testing.T) {
	w := newWorld(t, 2)
	p := w.init("a", anew).ok()
	w.join("a", p, false, 1).ok()
	w.clock.Advance(40 * time.Second)
	w.lead(1)
	w.clock.Advance(19 * time.Second)
	w.stateIs("a", Ongoing)
	w.clock.Advance(2 * time.Second)
	w.stateIs("a", CompleteAbort)
	w.finish("a", p, true, true).is(ErrState)
	if len(w.markers) != 1 || w.markers[0].Commit || w.markers[0].Epoch != p.epoch+1 {
		t.Errorf("markers %+v", w.markers)
	}
}

// A decision is carried out by whoever coordinates, however often that changes.
func TestAnEndSurvivesItsCoordinator(t *testing.T) {
	w := newWorld(t, 2)
	p := w.init("a", anew).ok()
	number := w.join("a", p, false, 1, 2).ok()
	w.away = true
	w.finish("a", p, true, false).ok()
	w.stateIs("a", PrepareCommit)
	w.lead(1)
	w.stateIs("a", PrepareCommit)
	waiting := w.join("a", p, false, 1)
	waiting.waits()
	w.away = false
	w.clock.Advance(markerBackoff.Max)
	if len(w.markers) != 2 || !w.markers[0].Commit || w.markers[0].Number != number || w.markers[0].CoordinatorEpoch != 2 {
		t.Errorf("markers %+v", w.markers)
	}
	if next := waiting.ok(); next <= number {
		t.Errorf("the next transaction has number %d after %d", next, number)
	}
}

func TestRequestsWaitOnlyForAWhile(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.join("a", p, false, 1).ok()
	w.away = true
	w.finish("a", p, false, false).ok()
	join, next := w.join("a", p, false, 1), w.init("a", anew)
	w.clock.Advance(holdTime - time.Millisecond)
	join.waits()
	w.clock.Advance(time.Millisecond)
	join.is(ErrConcurrent)
	next.is(ErrConcurrent)
	lost := w.init("a", anew)
	w.lead(0)
	lost.is(ErrNotCoordinator)
}

// Partitions that are added at the same time need one write.
func TestPartitionsJoinTogether(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.log.hold = true
	first, second, third := w.join("a", p, false, 1), w.join("a", p, false, 2), w.join("a", p, false, 3)
	before := w.log.end
	held := w.log.held
	w.log.held = nil
	held[0](nil)
	first.ok()
	if len(w.log.held) != 1 {
		t.Fatalf("%d writes for two requests", len(w.log.held))
	}
	w.log.release(nil)
	if second.ok() != first.ok() || third.ok() != first.ok() || w.log.end != before+2 {
		t.Errorf("%d records", w.log.end-before)
	}
}

func TestATimeoutIsTriedAgain(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.join("a", p, false, 1).ok()
	w.log.hold = true
	w.clock.Advance(time.Minute)
	w.log.release(multiraft.ErrOverloaded)
	w.stateIs("a", Ongoing)
	w.clock.Advance(retryDelay)
	w.stateIs("a", CompleteAbort)
	if s := w.nodes[0].Stats(); s.TimedOut != 1 {
		t.Errorf("%d transactions have timed out", s.TimedOut)
	}
}

func TestAFailedWriteChangesNothing(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	w.log.hold = true
	join := w.join("a", p, false, 1)
	w.log.release(multiraft.ErrOverloaded)
	join.is(ErrNotAvailable)
	w.join("a", p, true, 1).is(ErrNotInTransaction)
	w.join("a", p, false, 1).ok()
	w.log.hold = true
	next := w.init("a", anew) // it must abort first, and can't
	w.log.release(multiraft.ErrOverloaded)
	next.is(ErrNotAvailable)
	w.finish("a", p, true, false).ok()
}

func TestUsedUpEpochsLeadToANewProducerID(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("a", anew).ok()
	for p.epoch < maxEpoch {
		p = w.init("a", p).ok()
	}
	w.join("a", p, false, 1).ok()
	w.finish("a", p, true, true).is(ErrNeedsProducerID)
	end := EndRequest{ID: "a", ProducerID: p.id, Epoch: p.epoch, Commit: true, Raises: true, NewProducerID: 4711}
	for range 2 { // the second one is a repeated request
		a := &answered[who]{t: t}
		w.nodes[0].End(end, func(id int64, epoch int16, err error) { a.set(who{id, epoch}, err) })
		if next := a.ok(); next != (who{4711, 0}) {
			t.Errorf("the producer goes on as %v", next)
		}
	}
	if m := w.markers[0]; m.ProducerID != p.id || m.Epoch != p.epoch+1 {
		t.Errorf("the marker is %+v", m)
	}
	w.join("a", who{4711, 0}, false, 1).ok()
	w.join("a", p, false, 1).is(ErrUnknownProducer)
}

func TestNoIDExpiresWhileDeletionIsPostponed(t *testing.T) {
	w := newWorld(t, 1)
	w.postponed = 2 * defaultSettings().Expiration
	w.init("idle", anew).ok()
	w.clock.Advance(defaultSettings().Expiration + 2*defaultSettings().ExpireInterval)
	w.stateIs("idle", Empty)
}

func TestUnusedIDsExpire(t *testing.T) {
	w := newWorld(t, 2)
	idle, busy := w.init("idle", anew).ok(), w.init("busy", anew).ok()
	w.clock.Advance(defaultSettings().Expiration - time.Minute)
	w.init("busy", busy).ok()
	w.clock.Advance(2 * defaultSettings().ExpireInterval)
	w.join("idle", idle, false, 1).is(ErrUnknownProducer)
	w.stateIs("busy", Empty)
	w.lead(1)
	if list := w.list(false); !maps.Equal(list, map[string]State{"busy": Empty}) {
		t.Errorf("%+v", list)
	}
}

func TestIDsExpireWhileTheCoordinatorKeepsMoving(t *testing.T) {
	w, set := newWorld(t, 2), defaultSettings()
	idle := w.init("idle", anew).ok()
	w.clock.Advance(set.Expiration - time.Minute)
	for i := range 4 {
		w.lead((i + 1) % 2)
		w.clock.Advance(set.ExpireInterval * 7 / 10)
	}
	w.join("idle", idle, false, 1).is(ErrUnknownProducer)
}

func TestTimeoutsOutOfRange(t *testing.T) {
	w := newWorld(t, 1)
	for _, ms := range []int32{0, -1, int32(defaultSettings().MaxTimeout/time.Millisecond) + 1} {
		a := &answered[who]{t: t}
		w.nodes[0].Init(InitRequest{ID: "a", TimeoutMs: ms, ProducerID: -1, Epoch: -1, NewProducerID: 1},
			func(id int64, epoch int16, err error) { a.set(who{id, epoch}, err) })
		a.is(ErrTimeout)
	}
}
