package engine

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// machineClock is the clock of a machine as one of its processes sees it, and the process's
// clock.Scheduler. It may show the wrong time and run too fast or too slow. Its callbacks end with
// the process.
type machineClock struct{ p *Process }

var _ clock.Scheduler = machineClock{}

// Clock returns the process's clock and scheduler.
func (p *Process) Clock() clock.Scheduler { return machineClock{p} }

// Now implements clock.Clock.
func (c machineClock) Now() time.Time { return c.p.Node.time() }

// AfterFunc implements clock.Clock. Callbacks of a paused process run when it continues.
func (c machineClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &machineTimer{p: c.p, f: f}
	t.arm(d)
	return t
}

// WaitUntil implements clock.Scheduler.
func (c machineClock) WaitUntil(ready func() bool) { c.p.Node.w.waitUntil(c.p, ready) }

// Go implements clock.Scheduler.
func (c machineClock) Go(f func()) {
	if !c.p.Dead {
		c.p.Node.w.Spawn(c.p, f)
	}
}

// machineTimer is a timer of a process. The process keeps a list of its armed timers and stops them
// when it ends. Otherwise a timer that is due in an hour would keep everything that the process
// held in memory until then.
type machineTimer struct {
	p          *Process
	f          func()
	t          clock.Timer   // nil until it is armed for the first time
	due        time.Duration // by the machine's clock
	armed      bool
	next, prev *machineTimer
}

// arm sets the timer. It does nothing if the process has ended, which may happen in the middle of a
// step.
func (t *machineTimer) arm(d time.Duration) {
	n := t.p.Node
	t.due = n.uptime() + d
	switch {
	case t.p.Dead:
		return
	case t.t == nil:
		t.t = n.w.Clock.AfterFunc(n.simulated(d), t.fire)
	default:
		t.t.Reset(n.simulated(d))
	}
	if t.armed {
		return
	}
	t.armed = true
	if t.next = t.p.timers; t.next != nil {
		t.next.prev = t
	}
	t.p.timers = t
}

// disarm removes the timer from the list of its process, and returns whether it was there.
func (t *machineTimer) disarm() (was bool) {
	if !t.armed {
		return false
	}
	if t.prev != nil {
		t.prev.next = t.next
	} else {
		t.p.timers = t.next
	}
	if t.next != nil {
		t.next.prev = t.prev
	}
	t.armed, t.next, t.prev = false, nil, nil
	return true
}

// fire runs the callback. If the clock has become slower since the timer was armed, fire waits for
// the rest first, since the machine's clock must show at least the time that the timer was set to.
func (t *machineTimer) fire() {
	n := t.p.Node
	if left := t.due - n.uptime(); left > 0 {
		t.t.Reset(max(n.simulated(left), 1))
		return
	}
	t.disarm()
	t.p.Callback(t.f)
}

// Stop implements clock.Timer.
func (t *machineTimer) Stop() bool {
	if !t.disarm() {
		return false
	}
	return t.t.Stop()
}

// Reset implements clock.Timer.
func (t *machineTimer) Reset(d time.Duration) bool {
	was := t.armed
	t.arm(d)
	return was
}

// endTimers stops all timers of a process that has ended.
func (p *Process) endTimers() {
	for p.timers != nil {
		p.timers.Stop()
	}
}

// Callback runs f in the process. If the process is paused, f runs when it resumes. If it has ended, f never runs.
func (p *Process) Callback(f func()) {
	switch {
	case p.Dead:
	case p.Paused:
		p.held = append(p.held, f)
	default:
		f()
		p.Node.w.Recheck(p)
	}
}

// Resume continues a paused process.
func (p *Process) Resume() {
	if !p.Paused {
		return
	}
	p.Paused = false
	held, later := p.held, p.later
	p.held, p.later = nil, nil
	for _, f := range held {
		p.Callback(f)
	}
	if !p.Dead {
		p.Node.w.queue = append(p.Node.w.queue, later...)
		p.Node.w.Recheck(p)
	}
}
