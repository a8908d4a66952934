package coord

import (
	"container/heap"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// Timer calls a function of a State when its deadline has come. A State sets it with
// Shard.SetTimer. It must not be copied while it is set.
type Timer struct {
	due func(now time.Duration)
	at  time.Duration // on the runtime's clock
	seq uint64        // equal deadlines are due in the order in which they were set
	pos int32         // the position in the heap, from 1; 0 if the timer is not set
}

// NewTimer returns a timer that calls due, with the shard's lock held and the time of Runtime.Now.
func NewTimer(due func(now time.Duration)) Timer { return Timer{due: due} }

// IsSet reports whether the timer has a deadline that is still to come.
func (t *Timer) IsSet() bool { return t.pos > 0 }

// SetTimer sets the deadline of a timer, in place of the one it may have.
func (s *Shard) SetTimer(t *Timer, at time.Duration) { s.timers.set(t, at) }

// SetTimerNoLater makes sure that a timer is due at a time or earlier. A timer that is due earlier
// stays as it is. This is for deadlines that are often extended, like the end of a session: when
// the timer is due, its function compares the time with the deadline, and sets the timer again if
// the deadline is later. So a heartbeat does not change the heap.
func (s *Shard) SetTimerNoLater(t *Timer, at time.Duration) {
	if !t.IsSet() || t.at > at {
		s.timers.set(t, at)
	}
}

// StopTimer removes the deadline of a timer.
func (s *Shard) StopTimer(t *Timer) { s.timers.stop(t) }

// timers are the timers of a shard that are set, as a heap with the earliest deadline first.
type timers struct {
	heap timerHeap
	seq  uint64
}

func (ts *timers) set(t *Timer, at time.Duration) {
	ts.seq++
	t.at = at
	t.seq = ts.seq

	if t.pos > 0 {
		heap.Fix(&ts.heap, int(t.pos-1))
		return
	}
	heap.Push(&ts.heap, t)
}

func (ts *timers) stop(t *Timer) {
	if t.pos > 0 {
		heap.Remove(&ts.heap, int(t.pos-1))
	}
}

// clear stops all timers.
func (ts *timers) clear() {
	for _, t := range ts.heap {
		t.pos = 0
	}
	*ts = timers{}
}

// next returns the earliest deadline.
func (ts *timers) next() (time.Duration, bool) {
	if len(ts.heap) == 0 {
		return 0, false
	}
	return ts.heap[0].at, true
}

// takeDue removes a timer whose deadline has come and returns it, nil if there is none.
func (ts *timers) takeDue(now time.Duration) *Timer {
	if len(ts.heap) == 0 || ts.heap[0].at > now {
		return nil
	}
	return heap.Pop(&ts.heap).(*Timer)
}

// timerHeap implements heap.Interface. It keeps each Timer's pos up to date.
type timerHeap []*Timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	if h[i].at != h[j].at {
		return h[i].at < h[j].at
	}
	return h[i].seq < h[j].seq
}

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos = int32(i + 1)
	h[j].pos = int32(j + 1)
}

func (h *timerHeap) Push(x any) {
	t := x.(*Timer)
	*h = append(*h, t)
	t.pos = int32(len(*h))
}

func (h *timerHeap) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	t.pos = 0
	return t
}

// alarm is the single clock timer that a shard uses for all its Timers. It fires no later than the
// earliest of their deadlines.
type alarm struct {
	timer clock.Timer // nil until it is first needed
	at    time.Duration
	set   bool
}

// setAlarm sets the alarm for the next deadline.
func (s *Shard) setAlarm() {
	at, hasDeadline := s.timers.next()
	if !hasDeadline {
		if s.alarm.set {
			s.alarm.timer.Stop()
			s.alarm.set = false
		}
		return
	}
	if s.alarm.set && s.alarm.at <= at {
		// An alarm that fires too early finds nothing due and is set again. That is cheaper than moving it each time.
		return
	}

	delay := max(at-s.runtime.Now(), 0)
	if s.alarm.timer == nil {
		s.alarm.timer = s.runtime.cfg.Clock.AfterFunc(delay, func() { s.post(s.runTimers) })
	} else {
		s.alarm.timer.Reset(delay)
	}
	s.alarm.at = at
	s.alarm.set = true
}

// runTimers calls the timers that are due. It is called by the alarm.
func (s *Shard) runTimers() {
	s.alarm.set = false
	s.checkLeadership()
	now := s.runtime.Now()
	for t := s.timers.takeDue(now); t != nil; t = s.timers.takeDue(now) {
		t.due(now)
	}
}
