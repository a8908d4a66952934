package engine

import (
	"fmt"
	"iter"
	"runtime/debug"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// scheduler runs everything on one thread. There are two kinds of work: actors are workers with a
// step function, tasks are code that waits and run on coroutines. Units that are ready at the same
// instant run in an order that the seed decides. When nothing is ready, time moves to the next
// timer.
type scheduler struct {
	Clock     *clock.Sim
	queue     []unit
	toRecheck []*Process // processes whose wait conditions queueReady has to check
	current   *task
	ended     []*task      // tasks of ended processes, whose stacks are yet to be unwound
	idle      []*coroutine // coroutines without a task
	steps     int          // units run since time last moved
}

// maxSteps bounds the units that run at one instant. More of them are an endless loop.
const maxSteps = 100_000

// unit is an actor or a task that is ready to run.
type unit struct {
	actor *actor
	task  *task
}

// String names the unit in the report of a violation.
func (u unit) String() string {
	switch {
	case u.actor != nil:
		return fmt.Sprintf("%s of node %d", u.actor.name, u.actor.p.Node.ID)
	case u.task.p != nil:
		return fmt.Sprintf("a request or a loop of node %d", u.task.p.Node.ID)
	}
	return "a client"
}

// actor is a worker of a process. The scheduler calls step when ready returns true, or when the
// last step returned that there is more to do.
type actor struct {
	p     *Process
	name  string
	step  func() (more bool)
	ready func() bool // nil: it is ready when the partition manager is
	disk  bool        // it writes to the disk, which takes up to Config.DiskTime
	// queued is true while the actor is in the queue, or a timer will put it there.
	queued    bool
	more      bool // result of the last step
	restUntil time.Time
}

// task is code that waits. It has a coroutine from its beginning to its end. Tasks of a process wait through the
// process's clock, and tasks of clients (p is nil) through Thread.Wait.
type task struct {
	s         *scheduler
	p         *Process
	f         func()
	co        *coroutine
	ready     func() bool // the condition that a process's task waits for; nil while it is queued
	killed    bool
	unwinding bool
	over      bool
}

// coroutine runs tasks one after the other, so that a stack that has grown is used again.
type coroutine struct {
	next  func() (struct{}, bool)
	stop  func()
	yield func(struct{}) bool
	t     *task
}

func newCoroutine() *coroutine {
	co := &coroutine{}
	co.next, co.stop = iter.Pull(func(yield func(struct{}) bool) {
		co.yield = yield
		for {
			co.t.run()
			if !yield(struct{}{}) {
				return
			}
		}
	})
	return co
}

// run runs the task from beginning to end, on its coroutine.
func (t *task) run() {
	defer func() { t.over = true }()
	defer t.caught()
	if !t.killed {
		t.f()
	}
}

// errKilled unwinds a task whose process has ended.
var errKilled = fmt.Errorf("the process is over")

// Spawn queues f as a new task of a process, or of a client if p is nil.
func (s *scheduler) Spawn(p *Process, f func()) *task {
	t := &task{s: s, p: p, f: f}
	if p != nil {
		p.tasks = append(p.tasks, t)
	}
	s.queue = append(s.queue, unit{task: t})
	return t
}

func (t *task) caught() {
	if r := recover(); r != nil && r != any(errKilled) {
		panic(fmt.Sprintf("%v\n%s", r, debug.Stack()))
	}
}

// resume runs a task until it waits or ends.
func (s *scheduler) resume(t *task) {
	if t.over {
		return
	}
	if t.co == nil {
		if n := len(s.idle); n > 0 {
			t.co = s.idle[n-1]
			s.idle = s.idle[:n-1]
		} else {
			t.co = newCoroutine()
		}
		t.co.t = t
	}
	was := s.current
	s.current = t
	t.co.next()
	s.current = was
	if t.over {
		s.idle = append(s.idle, t.co)
		t.co.t, t.co = nil, nil
		if t.p != nil {
			t.p.forget(t)
		}
	}
}

// park suspends the task until it is queued again.
func (t *task) park() {
	if t.unwinding {
		return
	}
	t.co.yield(struct{}{})
	t.check()
}

// check unwinds the task if its process has ended.
func (t *task) check() {
	if t.killed && !t.unwinding {
		t.unwinding = true
		panic(errKilled)
	}
}

// waitUntil parks the current task, which belongs to the process, until ready returns true.
func (s *scheduler) waitUntil(p *Process, ready func() bool) {
	t := s.current
	if t == nil || t.p != p {
		panic("sim: a worker, or a callback, waits for another: production would block a goroutine that must not block")
	}
	if t.unwinding {
		return
	}
	t.check()
	if ready() {
		return
	}
	t.ready = ready
	t.park()
}

// kill ends all tasks of a process. They are unwound as soon as none of them runs.
func (s *scheduler) kill(p *Process) {
	for _, t := range p.tasks {
		t.killed = true
		s.ended = append(s.ended, t)
	}
	p.tasks = nil
}

func (s *scheduler) unwindEnded() {
	for len(s.ended) > 0 {
		t := s.ended[0]
		s.ended = s.ended[1:]
		s.resume(t)
	}
}

// Recheck has queueReady check the waits of a process, because something has happened to it.
func (s *scheduler) Recheck(p *Process) {
	if p != nil && !p.toRecheck {
		p.toRecheck = true
		s.toRecheck = append(s.toRecheck, p)
	}
}

// queueReady queues the actors and tasks that have become ready in the processes that Recheck was
// called for.
func (w *Cluster) queueReady() {
	for len(w.toRecheck) > 0 {
		p := w.toRecheck[0]
		w.toRecheck = w.toRecheck[:copy(w.toRecheck, w.toRecheck[1:])]
		p.toRecheck = false
		if p.Dead || p.Paused {
			continue
		}
		partitions := p.Core != nil && p.Core.Partitions().Ready()
		for _, a := range p.actors {
			if !a.queued && (a.more || a.ready == nil && partitions || a.ready != nil && a.ready()) {
				w.schedule(a)
			}
		}
		for _, t := range p.tasks {
			if t.ready != nil && t.ready() {
				t.ready = nil
				w.queue = append(w.queue, unit{task: t})
			}
		}
	}
}

// schedule queues an actor after a delay that simulates the duration of its last step.
func (w *Cluster) schedule(a *actor) {
	a.queued = true
	now, rest := w.Clock.Now(), time.Duration(0)
	switch {
	case a.disk && w.Config.DiskTime > 0:
		rest = time.Duration(w.sched.Int64N(int64(w.Config.DiskTime)))
	case w.Config.StepTime > 0 && w.sched.IntN(8) == 0:
		rest = time.Duration(w.sched.Int64N(int64(w.Config.StepTime)))
	}
	if a.p.Slow > 0 {
		rest += time.Duration(w.sched.Int64N(int64(a.p.Slow)))
	}
	rest += a.p.Slowness.delay(a, now)
	if d := a.restUntil.Sub(now); d > rest {
		rest = d
	}
	if rest <= 0 {
		w.queue = append(w.queue, unit{actor: a})
		return
	}
	w.Clock.AfterFunc(rest, func() {
		if !a.p.Dead {
			w.queue = append(w.queue, unit{actor: a})
		}
	})
}

// runReady runs the work that is ready at this instant, until none is left.
func (w *Cluster) runReady() {
	for w.Failed == nil {
		w.unwindEnded()
		w.queueReady()
		n := len(w.queue)
		if n == 0 {
			return
		}
		i := 0
		if n > 1 {
			i = w.sched.IntN(n)
		}
		u := w.queue[i]
		w.queue[i] = w.queue[n-1]
		w.queue = w.queue[:n-1]
		if w.steps++; w.steps > maxSteps {
			w.Fail("endless loop: %d steps at one instant, and the next one is of %s", w.steps, u)
			return
		}
		if u.task != nil {
			if p := u.task.p; p != nil && p.Paused {
				p.later = append(p.later, u)
				continue
			}
			w.Recheck(u.task.p)
			w.resume(u.task)
			continue
		}
		w.stepActor(u.actor)
	}
}

func (w *Cluster) stepActor(a *actor) {
	p := a.p
	switch {
	case p.Dead:
		return
	case p.Paused:
		p.later = append(p.later, unit{actor: a})
		return
	}
	a.queued = false
	a.more = a.step()
	if stall := p.fs.TakeStall(); stall > 0 {
		a.restUntil = w.Clock.Now().Add(stall)
	}
	p.endIfFatal()
	w.Recheck(p)
}

// forget removes a task that has ended.
func (p *Process) forget(t *task) {
	for i, x := range p.tasks {
		if x == t {
			p.tasks = append(p.tasks[:i], p.tasks[i+1:]...)
			return
		}
	}
}
