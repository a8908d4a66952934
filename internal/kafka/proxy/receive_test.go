package proxy

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// What is slow in one queue holds up no other, and within a queue everything keeps its order, quick
// or not.
func TestQueuesKeepTheirOrderAndHoldUpNoOther(t *testing.T) {
	l := queues{tasks: clock.Group{Clock: clock.System{}}}
	var mu sync.Mutex
	var got []int
	note := func(i int) func() {
		return func() {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, i)
		}
	}
	gate := make(chan struct{})
	slow := routeKey{1, 1, 1}
	l.run(slow, false, func() { <-gate; note(0)() })
	for i := 1; i < 200; i++ {
		l.run(slow, i%2 == 0, note(i))
	}
	done := make(chan struct{})
	l.run(routeKey{1, 2, 1}, false, func() { close(done) })
	<-done
	quick := false
	l.run(routeKey{1, 3, 1}, true, func() { quick = true })
	if !quick {
		t.Error("a quick one has to wait")
	}
	mu.Lock()
	if len(got) != 0 {
		t.Errorf("%d ran before the first of their queue was done", len(got))
	}
	mu.Unlock()
	close(gate)
	l.close()
	for i, n := range got {
		if i != n {
			t.Fatalf("%d ran at place %d", n, i)
		}
	}
	if len(got) != 200 || len(l.busy) != 0 {
		t.Errorf("%d ran, %d queues are left", len(got), len(l.busy))
	}
	var late atomic.Bool
	l.run(slow, false, func() { late.Store(true) })
	if !late.Load() {
		t.Error("what comes after the end does not run")
	}
}

// receiveOn gives a receiver a batch of a route. It returns whether the batch follows a failure,
// and a function that fails the batch.
func receiveOn(r *Receiver, conn uint64, incarnation uint32) (followsFailure bool, fail func()) {
	body := (&Batch{RaftGroup: 2, Conn: conn, Incarnation: incarnation}).encode()
	r.Receive(1, rpc.MethodProduce, body, func([]byte, error) {}, func(_ *Batch, follows bool, done func(Outcome)) {
		followsFailure = follows
		fail = func() { done(Outcome{Err: kerr.NotEnoughReplicas, BreaksRoute: true}) }
	})
	return followsFailure, fail
}

// A batch stays in its partition beyond its request's timeout, and fails after a batch of the next
// incarnation. The numbers of incarnations begin again when the forwarding node restarts.
func TestALateFailureHidesNoNewerOne(t *testing.T) {
	for _, next := range []uint32{8, 1} {
		r := NewReceiver(clock.System{})
		_, failOld := receiveOn(r, 1, 7)
		_, failNew := receiveOn(r, 1, next)
		failNew()
		failOld()
		if follows, _ := receiveOn(r, 1, next); !follows {
			t.Errorf("a batch of incarnation %d overtakes the failed one", next)
		}
		r.Close()
	}
}

// A route that failed long ago fails again, together with others. Its failure counts as a new one.
func TestARepeatedFailureIsNotForgottenFirst(t *testing.T) {
	r := NewReceiver(clock.System{})
	defer r.Close()
	failOn := func(conn uint64, incarnation uint32) {
		_, fail := receiveOn(r, conn, incarnation)
		fail()
	}
	for conn := range uint64(maxFailures) {
		failOn(conn, 1)
	}
	failOn(0, 2)
	failOn(maxFailures, 1)
	if follows, _ := receiveOn(r, 0, 2); !follows {
		t.Error("a batch overtakes the failed one")
	}
	for conn := range uint64(3 * maxFailures) {
		failOn(1+conn, 3)
	}
	if follows, _ := receiveOn(r, 0, 2); follows {
		t.Error("the failure is never forgotten")
	}
}
