package clock

import (
	"time"
	"unsafe"
)

// Wall is a source of wall time that knows how far it can be trusted. All readings carry the
// machine's monotonic time, so the differences between them are never affected by a clock jump.
type Wall interface {
	// Now returns the time for timestamps. If the time is uncertain, it is the latest possible one,
	// so that nothing seems older than it is.
	Now() time.Time
	// Earliest returns the time against which stored deadlines are checked. It equals Now unless the
	// time is uncertain.
	Earliest() time.Time
	// Likely returns the time against which tokens and certificates are checked. They have a start and an
	// end, so neither bound is safe. It equals Now unless the time is uncertain.
	Likely() time.Time
	// Expiry returns the time against which retention measures the age of data. It equals Earliest unless deletion is
	// postponed.
	Expiry() time.Time
	// Latest returns the time against which clients' timestamps in the future are checked. It equals
	// Now unless the machine's clock has jumped ahead, which may yet turn out to be right.
	Latest() time.Time
}

// WithWall returns a clock with the timers of machine and the time of wall. It is a Scheduler if
// machine is one.
func WithWall(machine Clock, wall Wall) Clock {
	c := &wallClock{Wall: wall, machine: machine}
	if s, ok := machine.(Scheduler); ok {
		return &wallScheduler{wallClock: c, scheduler: s}
	}
	return c
}

type wallClock struct {
	Wall
	machine Clock
}

func (c *wallClock) AfterFunc(d time.Duration, f func()) Timer { return c.machine.AfterFunc(d, f) }

type wallScheduler struct {
	*wallClock
	scheduler Scheduler
}

func (s *wallScheduler) WaitUntil(ready func() bool) { s.scheduler.WaitUntil(ready) }
func (s *wallScheduler) Go(f func())                 { s.scheduler.Go(f) }

// hasSystemTimers reports whether the timers of c are those of package time.
func hasSystemTimers(c Clock) bool {
	if w, ok := c.(*wallClock); ok {
		c = w.machine
	}
	_, ok := c.(System)
	return ok
}

// Earliest returns Wall.Earliest, or the current time if c is no Wall.
func Earliest(c Clock) time.Time {
	if w, ok := c.(Wall); ok {
		return w.Earliest()
	}
	return c.Now()
}

// Expiry returns Wall.Expiry, or the current time if c is no Wall.
func Expiry(c Clock) time.Time {
	if w, ok := c.(Wall); ok {
		return w.Expiry()
	}
	return c.Now()
}

// ExpiryLag returns how far Expiry is behind the current time.
func ExpiryLag(c Clock) time.Duration {
	now := c.Now().Round(0) // Round drops the monotonic reading, which both share.
	return max(now.Sub(Expiry(c)), 0)
}

// Likely returns Wall.Likely, or the current time if c is no Wall.
func Likely(c Clock) time.Time {
	if w, ok := c.(Wall); ok {
		return w.Likely()
	}
	return c.Now()
}

// Latest returns Wall.Latest, or the current time if c is no Wall.
func Latest(c Clock) time.Time {
	if w, ok := c.(Wall); ok {
		return w.Latest()
	}
	return c.Now()
}

// ShiftWall returns t with its wall time moved by d and its monotonic time unchanged, as if the
// machine's clock had been set.
//
// Package time can only move both together, so this function restores the monotonic field directly.
// The layout of time.Time has not changed since Go 1.9, and TestShiftWall fails if it does.
func ShiftWall(t time.Time, d time.Duration) time.Time {
	type layout struct {
		wall      uint64
		monotonic int64
	}
	const hasMonotonic = 1 << 63
	shifted := t.Add(d)
	if to := (*layout)(unsafe.Pointer(&shifted)); to.wall&hasMonotonic != 0 {
		to.monotonic = (*layout)(unsafe.Pointer(&t)).monotonic
	}
	return shifted
}
