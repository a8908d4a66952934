package clock

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// maxCallbacksPerInstant bounds how many callbacks may run at one instant of simulated time.
// Otherwise a callback that starts its timer again without a delay would hang the simulation
// without any message.
const maxCallbacksPerInstant = 1_000_000

// Sim is a simulated clock. Its time only advances in RunNext, RunUntil and Advance, and these also
// run the callbacks that are due. Callbacks run in the order of the times at which they are due,
// and at one instant in the order in which their timers were started, so that a run repeats
// exactly. While a callback runs, Now returns the time at which it was due.
//
// All methods are safe for concurrent use, except that only one goroutine at a time may advance the
// clock, and a callback may not.
type Sim struct {
	start   time.Time
	now     atomic.Int64 // nanoseconds since start
	driving atomic.Bool  // a goroutine advances the clock

	mu     sync.Mutex
	seq    uint64 // number of the next timer that is started
	timers timerHeap
	burst  int // callbacks that have run since the time last advanced
}

var _ Clock = (*Sim)(nil)

// NewSim returns a clock with the time start. It removes the monotonic reading of start, because
// Sub and Before would use that instead of simulated time. The clock can advance by 292 years at
// most.
func NewSim(start time.Time) *Sim { return &Sim{start: start.Round(0)} }

// Now implements Clock.
func (s *Sim) Now() time.Time { return s.start.Add(time.Duration(s.now.Load())) }

// AfterFunc implements Clock. With d <= 0 the callback is due at once, but it still runs only when
// the clock is advanced.
func (s *Sim) AfterFunc(d time.Duration, f func()) Timer {
	if f == nil {
		panic("clock: AfterFunc without a function")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &simTimer{clock: s, f: f, index: idle}
	s.arm(t, d)
	return t
}

// NextDeadline returns when the next callback is due, which is never before Now. ok is false if
// none is pending.
func (s *Sim) NextDeadline() (at time.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.timers) == 0 {
		return time.Time{}, false
	}
	return s.start.Add(time.Duration(s.timers[0].at)), true
}

// Pending returns how many callbacks are pending.
func (s *Sim) Pending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.timers)
}

// RunNext advances the clock to the next deadline and runs that one callback. If none is pending,
// it does nothing and returns false.
func (s *Sim) RunNext() bool {
	s.drive()
	defer s.driving.Store(false)
	return s.runOne(math.MaxInt64)
}

// RunUntil runs every callback that is due at or before t, including those whose timers are started
// meanwhile, and sets the clock to t. If t is in the past, it does nothing. It returns how many
// callbacks have run.
func (s *Sim) RunUntil(t time.Time) int {
	s.drive()
	defer s.driving.Store(false)
	n, limit := 0, int64(t.Sub(s.start))
	for s.runOne(limit) {
		n++
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moveTo(limit)
	return n
}

// Advance is RunUntil(Now + d). Advance(0) runs the callbacks that are due now.
func (s *Sim) Advance(d time.Duration) int { return s.RunUntil(s.Now().Add(d)) }

// drive makes the caller the only one that advances the clock. It panics if another caller does
// already.
func (s *Sim) drive() {
	if !s.driving.CompareAndSwap(false, true) {
		panic("clock: the simulated clock is advanced from two places, or from one of its own callbacks")
	}
}

// runOne runs the first callback, unless it is due after limit.
func (s *Sim) runOne(limit int64) bool {
	s.mu.Lock()
	if len(s.timers) == 0 || s.timers[0].at > limit {
		s.mu.Unlock()
		return false
	}
	t := s.timers[0].t
	s.moveTo(s.timers[0].at)
	s.timers.remove(0)
	s.burst++
	burst := s.burst
	s.mu.Unlock()
	if burst > maxCallbacksPerInstant {
		panic(fmt.Sprintf("clock: %d callbacks at %v and the time does not advance: a callback restarts its timer without a delay", burst, s.Now()))
	}
	t.f() // without the lock, because it may start and stop timers
	return true
}

// moveTo sets the time, but never back.
func (s *Sim) moveTo(at int64) {
	if at > s.now.Load() {
		s.now.Store(at)
		s.burst = 0
	}
}

// arm starts a timer that is not in the heap.
func (s *Sim) arm(t *simTimer, d time.Duration) {
	at := s.now.Load() + int64(max(d, 0))
	if at < 0 {
		at = math.MaxInt64
	}
	s.timers.push(armed{at, s.seq, t})
	s.seq++
}

// idle is the index of a timer that is not in the heap, because its callback has begun or it was
// stopped.
const idle = -1

type simTimer struct {
	clock *Sim
	f     func()
	index int
}

// Stop implements Timer.
func (t *simTimer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.disarm()
}

// Reset implements Timer. The callback runs after all others that are due at the same instant
// already.
func (t *simTimer) Reset(d time.Duration) bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	was := t.disarm()
	t.clock.arm(t, d)
	return was
}

func (t *simTimer) disarm() bool {
	if t.index == idle {
		return false
	}
	t.clock.timers.remove(t.index)
	return true
}

// armed is a timer in the heap. The values that order timers are in the heap as well, so that
// comparing needs no pointer access.
type armed struct {
	at  int64 // when it is due, in nanoseconds since the clock's start
	seq uint64
	t   *simTimer
}

func (a *armed) before(b *armed) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }

// timerHeap is a binary heap of timers, ordered by the time at which they are due, and then by the
// order in which they were started. It does not use container/heap, because a simulated clock
// spends most of its time here.
type timerHeap []armed

func (h *timerHeap) push(a armed) {
	*h = append(*h, a)
	h.up(len(*h)-1, a)
}

// remove removes the timer at index i.
func (h *timerHeap) remove(i int) {
	old := *h
	old[i].t.index = idle
	last := len(old) - 1
	moved := old[last]
	old[last] = armed{}
	*h = old[:last]
	if i == last {
		return
	}
	if i > 0 && moved.before(&old[(i-1)/2]) {
		h.up(i, moved)
	} else {
		h.down(i, moved)
	}
}

// up inserts a between the free index i and the top.
func (h timerHeap) up(i int, a armed) {
	for i > 0 {
		parent := (i - 1) / 2
		if !a.before(&h[parent]) {
			break
		}
		h[i] = h[parent]
		h[i].t.index = i
		i = parent
	}
	h[i] = a
	a.t.index = i
}

// down inserts a at the free index i or below it.
func (h timerHeap) down(i int, a armed) {
	for {
		child := 2*i + 1
		if child >= len(h) {
			break
		}
		if child+1 < len(h) && h[child+1].before(&h[child]) {
			child++
		}
		if !h[child].before(&a) {
			break
		}
		h[i] = h[child]
		h[i].t.index = i
		i = child
	}
	h[i] = a
	a.t.index = i
}
