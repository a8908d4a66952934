// Package clock abstracts the current time, timers and waiting, so that the simulator can
// substitute simulated time.
package clock

import "time"

// Clock returns the time and runs callbacks. Implementations are safe for concurrent use.
type Clock interface {
	// Now returns the wall time. The difference of two readings is monotonic if the platform
	// supports that.
	Now() time.Time
	// AfterFunc calls f once, after the duration d. f runs on a goroutine of its own (System) or on
	// the simulator's thread, and must not block.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a pending callback.
type Timer interface {
	// Stop cancels the callback. It returns false if the callback has begun or was cancelled
	// before.
	Stop() bool
	// Reset makes the callback due after the duration d. It returns whether the callback was
	// pending.
	Reset(d time.Duration) bool
}

// System is the machine's clock.
type System struct{}

// Now implements Clock.
func (System) Now() time.Time { return time.Now() }

// AfterFunc implements Clock.
func (System) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }
