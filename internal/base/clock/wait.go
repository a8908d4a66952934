package clock

import (
	"context"
	"sync"
	"time"
)

// Scheduler is a Clock that also decides which task runs next. The simulator has one, and runs a
// whole cluster on one thread with it. So code that has to wait, such as a request for its outcome,
// uses the functions below. In production they block the goroutine in a select; the simulator
// suspends a coroutine.
type Scheduler interface {
	Clock
	// WaitUntil returns once ready has returned true. ready must not block, and may be called any
	// number of times. It may receive from a channel only if it then returns true.
	WaitUntil(ready func() bool)
	// Go runs f concurrently with the caller.
	Go(f func())
}

// Recv receives a value from ch. If ctx ends first, it returns the error of ctx.
func Recv[T any](c Clock, ctx context.Context, ch <-chan T) (v T, err error) {
	s, ok := c.(Scheduler)
	if !ok {
		select {
		case v = <-ch:
			return v, nil
		case <-ctx.Done():
			return v, ctx.Err()
		}
	}
	s.WaitUntil(func() bool {
		select {
		case v = <-ch:
			return true
		default:
			err = ctx.Err()
			return err != nil
		}
	})
	return v, err
}

// selectMax is how many channels Select takes at most.
const selectMax = 6

// Select waits until it has received from one of the channels, and returns that channel's index. It
// takes at most six channels. A nil channel is never ready.
func Select(c Clock, chans ...<-chan struct{}) (chosen int) {
	var ch [selectMax]<-chan struct{}
	if copy(ch[:], chans) < len(chans) {
		panic("clock: Select of too many channels")
	}
	if s, ok := c.(Scheduler); ok {
		return selectScheduled(s, ch)
	}
	select {
	case <-ch[0]:
		return 0
	case <-ch[1]:
		return 1
	case <-ch[2]:
		return 2
	case <-ch[3]:
		return 3
	case <-ch[4]:
		return 4
	case <-ch[5]:
		return 5
	}
}

// selectScheduled is Select on a Scheduler. It is a function of its own so that Select allocates nothing.
func selectScheduled(s Scheduler, chans [selectMax]<-chan struct{}) (chosen int) {
	s.WaitUntil(func() bool {
		for i := range chans {
			select {
			case <-chans[i]:
				chosen = i
				return true
			default:
			}
		}
		return false
	})
	return chosen
}

// After returns a channel that is closed after the duration d, and a function that stops the timer.
func After(c Clock, d time.Duration) (<-chan struct{}, func()) {
	ch := make(chan struct{})
	if d <= 0 {
		close(ch)
		return ch, func() {}
	}
	t := c.AfterFunc(d, func() { close(ch) })
	return ch, func() { t.Stop() }
}

// Sleep waits for the duration d. If ctx ends first, it returns the error of ctx.
func Sleep(ctx context.Context, c Clock, d time.Duration) error {
	fired, stop := After(c, d)
	defer stop()
	_, err := Recv(c, ctx, fired)
	return err
}

// WithTimeout is context.WithTimeout with the time of c.
func WithTimeout(ctx context.Context, c Clock, d time.Duration) (context.Context, context.CancelFunc) {
	if hasSystemTimers(c) {
		return context.WithTimeout(ctx, d)
	}
	inner, cancel := context.WithCancelCause(ctx)
	timed := &timedContext{Context: inner, at: c.Now().Add(d)}
	if at, ok := ctx.Deadline(); ok && at.Before(timed.at) {
		timed.at = at
	}
	t := c.AfterFunc(d, func() { cancel(context.DeadlineExceeded) })
	return timed, func() {
		t.Stop()
		cancel(context.Canceled)
	}
}

// timedContext is a context whose deadline is measured on a clock other than the system clock.
type timedContext struct {
	context.Context
	at time.Time
}

// Deadline implements context.Context.
func (c *timedContext) Deadline() (time.Time, bool) { return c.at, true }

// Err implements context.Context.
func (c *timedContext) Err() error {
	if c.Context.Err() == nil {
		return nil
	}
	if cause := context.Cause(c.Context); cause == context.DeadlineExceeded {
		return cause
	}
	return context.Canceled
}

// Group runs functions concurrently and waits until all of them have returned. They run on
// goroutines, or on those of a Scheduler. Set Clock before use. Only one goroutine may use a Group.
type Group struct {
	Clock Clock

	wg   sync.WaitGroup
	left int // functions that a Scheduler runs and that have not returned
}

// Go runs f concurrently with the caller.
func (g *Group) Go(f func()) {
	s, ok := g.Clock.(Scheduler)
	if !ok {
		g.wg.Go(f)
		return
	}
	g.left++
	s.Go(func() {
		defer func() { g.left-- }()
		f()
	})
}

// Wait waits until all functions have returned.
func (g *Group) Wait() {
	if s, ok := g.Clock.(Scheduler); ok {
		s.WaitUntil(func() bool { return g.left == 0 })
		return
	}
	g.wg.Wait()
}
