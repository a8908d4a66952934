package coord

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

func TestStateMovesWithTheLeadership(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.put(1, "a", "2").is("", ErrNotCoordinator)
	waiting := w.await(0, "b")
	w.lead(1)
	w.settle()
	waiting.is("", ErrNotCoordinator)
	w.get(0, "a").is("", ErrNotCoordinator)
	w.get(1, "a").is("1", nil)
	w.put(1, "a", "3").is("", nil)
	w.lead(0)
	w.settle()
	w.get(0, "a").is("3", nil)
}

func TestRequestsAreRefusedUntilTheLogIsReplayed(t *testing.T) {
	w := newWorld(t, 2)
	for i := range 5 {
		w.put(0, name(i), "1").is("", nil)
	}
	w.lead(1)
	w.get(1, "name4").is("", ErrLoading) // The request itself notices the new leadership.
	all := func(each func(State)) (err error) {
		w.nodes[1].AskAll(each, func(e error) { err = e })
		return err
	}
	if err := all(func(State) { t.Error("a State that is loading is among the loaded ones") }); !errors.Is(err, ErrLoading) {
		t.Error(err)
	}
	steps := 1
	for w.nodes[1].Step() {
		steps++
	}
	if steps != 5 {
		t.Errorf("%d steps for 5 batches", steps)
	}
	w.get(1, "name4").is("1", nil)
	if err := all(func(State) {}); err != nil {
		t.Error(err)
	}
}

// An append whose outcome is unknown may be in the log or not. The client gets an error that leaves
// this open, and the new State is that of the log.
func TestUnknownOutcomeReplaysTheLog(t *testing.T) {
	for _, committed := range []bool{false, true} {
		w := newWorld(t, 1)
		w.put(0, "a", "1").is("", nil)
		w.log.hold = true
		put, waiting := w.put(0, "a", "2"), w.await(0, "a")
		want := "1"
		if committed {
			batch, _ := encodeBatch(0, []Record{{[]byte("a"), []byte("2")}}, nil)
			w.log.commit(batch)
			want = "2"
		}
		w.log.held[0](multiraft.ErrUnknownOutcome)
		put.is("", ErrNotCoordinator)
		waiting.is("", ErrNotCoordinator)
		w.get(0, "a").is("", ErrLoading)
		w.settle()
		w.get(0, "a").is(want, nil)
	}
}

// An append belongs to the State that decided it. A later State of the same node does not begin to
// load before its outcome is known, so that the replay includes it.
func TestLoadWaitsForAppendsOfAnEarlierState(t *testing.T) {
	w := newWorld(t, 1)
	w.log.hold = true
	first, second := w.put(0, "a", "1"), w.put(0, "b", "1")
	w.log.held[0](multiraft.ErrUnknownOutcome)
	first.is("", ErrNotCoordinator)
	w.settle()
	w.get(0, "b").is("", ErrLoading)
	second.waits()
	w.log.held[1](nil)
	second.is("", nil) // It is committed, although its State is gone.
	w.settle()
	w.get(0, "b").is("1", nil)
}

func TestAppendIsBoundToItsTerm(t *testing.T) {
	w := newWorld(t, 2)
	w.log.hold = true
	put := w.put(0, "a", "1")
	w.lead(1)
	w.lead(0) // The leadership has left and returned, and the State has not noticed.
	w.log.held[0](nil)
	put.is("", ErrNotCoordinator)
	w.settle()
	w.get(0, "a").is("", nil)
}

func TestBarrierOfADroppedStateIsLost(t *testing.T) {
	w := newWorld(t, 1)
	var got []string
	barrier := func(reload bool) {
		w.with(func(st State) {
			r := st.(*registry)
			r.Barrier(func(err error) { got = append(got, fmt.Sprint("then ", err)) }, func() { got = append(got, "dropped") })
			if reload {
				r.Reload()
			}
		})
	}
	barrier(false)
	barrier(true)
	if !slices.Equal(got, []string{"then <nil>", "dropped"}) {
		t.Errorf("%q", got)
	}
}

func TestLogThatCannotBeReadIsTriedAgain(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.log.readError = partition.ErrStorage
	w.lead(1)
	w.settle()
	w.get(1, "a").is("", ErrLoading)
	w.log.readError = nil
	w.clock.Advance(loadPause - time.Millisecond)
	if w.nodes[1].Step() {
		t.Error("the load goes on before the pause is over")
	}
	w.get(1, "a").is("", ErrLoading)
	w.clock.Advance(time.Millisecond)
	w.settle()
	w.get(1, "a").is("1", nil)
}

func TestLoadGoesOnWhereTheLogBegins(t *testing.T) {
	w := newWorld(t, 2)
	w.put(0, "a", "1").is("", nil)
	w.put(0, "b", "1").is("", nil)
	w.lead(1)
	w.nodes[1].Observe()
	// The beginning is deleted between the moment the load looks at the bounds and its first read.
	w.log.readError = &partition.OffsetOutOfRangeError{Start: 1, End: 2}
	w.nodes[1].Step()
	w.log.readError = nil
	w.settle()
	w.get(1, "a").is("", nil)
	w.get(1, "b").is("1", nil)
}

func TestBadRecordIsSkippedAlone(t *testing.T) {
	w := newWorld(t, 2)
	batch, err := encodeBatch(0, []Record{{[]byte("a"), []byte("1")}, {[]byte("bad"), nil}, {[]byte("b"), []byte("1")}, {[]byte("a"), nil}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.log.commit(batch)
	w.lead(1)
	w.settle()
	w.get(1, "a").is("", nil)
	w.get(1, "b").is("1", nil)
}

func TestTooLargeBatchIsNotWritten(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "a", strings.Repeat("x", maxRecordBytes)).is("", errTooLarge)
	if w.log.end != 0 {
		t.Error("a batch that no coordinator could load is in the log")
	}
}

// AppendAll reports the outcome after the last batch, also if the State is dropped in between.
func TestAppendAllIsAnsweredByItsLastBatch(t *testing.T) {
	large := strings.Repeat("x", BatchBytes)
	overloaded := fmt.Errorf("%w: later", multiraft.ErrOverloaded)
	for _, c := range []struct {
		what     string
		outcomes []error
		reload   bool // before the second outcome
		want     string
		each     int
	}{
		{"all committed", []error{nil, nil, nil}, false, "then <nil>", 3},
		{"one refused", []error{nil, overloaded, nil}, false, "then " + overloaded.Error(), 2},
		{"dropped, but all committed", []error{nil, nil, nil}, true, "dropped <nil>", 1},
		{"dropped, and one refused", []error{nil, overloaded, nil}, true, "dropped " + ErrNotCoordinator.Error(), 1},
	} {
		w := newWorld(t, 1)
		w.log.hold = true
		got, each := "", 0
		var shard *Shard
		w.with(func(st State) {
			shard = st.(*registry).Shard
			batches := Split([]Record{{[]byte("a"), []byte(large)}, {[]byte("b"), []byte(large)}, {[]byte("c"), []byte(large)}})
			shard.AppendAll(batches, func(int, int, int64) { each++ },
				func(err error) { got += fmt.Sprint("then ", err) }, func(err error) { got += fmt.Sprint("dropped ", err) })
		})
		for i, err := range c.outcomes {
			if i == 1 && c.reload {
				shard.do(shard.Reload)
			}
			if got != "" {
				t.Errorf("%s: answered after %d batches", c.what, i)
			}
			w.log.held[i](err)
		}
		if got != c.want || each != c.each {
			t.Errorf("%s: %q with %d batches; want %q with %d", c.what, got, each, c.want, c.each)
		}
	}
}

func TestTimersAreDueInOrder(t *testing.T) {
	w := newWorld(t, 1)
	var got []string
	timers := map[string]*Timer{}
	with := func(f func(r *registry)) {
		w.with(func(st State) { f(st.(*registry)) })
	}
	with(func(r *registry) {
		for i, id := range []string{"late", "stopped", "moved", "first", "second"} {
			timer := NewTimer(func(now time.Duration) { got = append(got, fmt.Sprint(id, now)) })
			timers[id] = &timer
			r.SetTimer(&timer, []time.Duration{9, 2, 8, 3, 3}[i]*time.Second)
		}
		r.StopTimer(timers["stopped"])
		r.SetTimerNoLater(timers["moved"], time.Second)
		r.SetTimerNoLater(timers["first"], time.Hour) // It stays where it is.
	})
	w.clock.Advance(5 * time.Second)
	if want := []string{"moved1s", "first3s", "second3s"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	with((*registry).Reload)
	if timers["late"].IsSet() {
		t.Error("a timer of a State that was dropped is still set")
	}
	w.clock.Advance(time.Minute)
	if len(got) != 3 {
		t.Errorf("a timer of a State that was dropped was due: %v", got)
	}
}

func TestCloseAnswersWhoeverWaits(t *testing.T) {
	w := newWorld(t, 1)
	waiting := w.await(0, "a")
	w.nodes[0].Close()
	waiting.is("", ErrNotCoordinator)
	w.settle()
	w.get(0, "a").is("", ErrNotCoordinator)
	w.nodes[0].Close()
}

// A function that is posted while another goroutine holds the lock must run when that goroutine
// releases it.
func TestNothingStaysInTheInbox(t *testing.T) {
	w := newWorld(t, 1)
	var shard *Shard
	w.nodes[0].Each(func(st State) { shard = st.(*registry).Shard })
	const posters, each = 8, 500
	ran := 0 // guarded by the shard's lock
	var all sync.WaitGroup
	for range posters {
		all.Go(func() {
			for range each {
				shard.post(func() { ran++ })
			}
		})
	}
	all.Wait()
	shard.do(func() {
		if ran != posters*each {
			t.Errorf("%d of %d ran", ran, posters*each)
		}
	})
}

// What a transaction writes is pending until its marker, also if the coordinator has moved in
// between.
func TestTransactionsOutliveTheirCoordinator(t *testing.T) {
	for _, commit := range []bool{true, false} {
		w := newWorld(t, 2)
		w.put(0, "a", "1").is("", nil)
		w.putIn(0, 7, "a", "2").is("", nil)
		w.putIn(0, 8, "a", "3").is("", nil)
		w.lead(1)
		w.end(1, 7, commit).is("", ErrLoading)
		w.settle()
		w.get(1, "a").is("1", nil)
		w.end(0, 7, commit).is("", ErrNotCoordinator)
		w.end(1, 7, commit).is("3", nil)
		w.end(1, 7, !commit).is("-1", nil) // It comes again, and changes nothing.
		want := map[bool]string{true: "2", false: "1"}[commit]
		w.get(1, "a").is(want, nil)
		w.lead(0)
		w.settle()
		w.get(0, "a").is(want, nil)
	}
}

// A State that takes part in no transactions must not take what it can't understand for committed.
func TestStateWithoutTransactionsIgnoresThem(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "a", "1").is("", nil)
	w.putIn(0, 7, "a", "2").is("", nil)
	w.end(0, 7, true).is("2", nil)
	w.put(0, "b", "1").is("", nil)
	names, log := map[string]string{}, &replica{w.log, 0}
	r, err := NewRuntime(Config{
		Clock: w.clock, Partitions: func() int32 { return 1 }, Log: func(int32) (Log, bool) { return log, true },
		New: func(s *Shard) State { return struct{ State }{&registry{Shard: s, names: names}} },
	})
	if err != nil {
		t.Fatal(err)
	}
	r.Observe()
	for r.Step() {
	}
	if names["a"] != "1" || names["b"] != "1" {
		t.Errorf("%q", names)
	}
}

// A State that writes when it is loaded, and never learns the outcome, must not be loaded again and
// again without a pause.
func TestReloadsPause(t *testing.T) {
	w := newWorld(t, 1)
	loads, log := 0, &noOutcome{replica: replica{w.log, 0}}
	r, err := NewRuntime(Config{
		Clock: w.clock, Partitions: func() int32 { return 1 }, Log: func(int32) (Log, bool) { return log, true },
		New: func(s *Shard) State { loads++; return &eager{registry{Shard: s, names: map[string]string{}}} },
	})
	if err != nil {
		t.Fatal(err)
	}
	r.Observe()
	for range 5 {
		for r.Step() {
		}
		w.clock.Advance(loadPause)
	}
	if loads < 4 || loads > 7 {
		t.Errorf("%d loads in 5 seconds", loads)
	}
}

// eager writes when it is loaded.
type eager struct{ registry }

func (e *eager) Loaded(int64) { e.put("a", "1", func(error) {}) }

// noOutcome is a log that does not know the outcome of any write.
type noOutcome struct{ replica }

func (n *noOutcome) Append(_ uint64, _ []byte, done func(int64, error)) {
	done(-1, multiraft.ErrUnknownOutcome)
}
