// Package poll waits for conditions in real time, for tests and benchmarks. A condition is checked
// at least once, and always on the caller's goroutine.
package poll

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Until waits until cond returns true, and fails the test after the timeout. It polls with backoff,
// and also works in a test's cleanup.
func Until(t testing.TB, timeout time.Duration, what string, cond func() bool) {
	t.Helper()
	Poller{timeout: timeout}.Until(t, what, cond)
}

// NoError is like Until, but waits until try returns nil, and reports its last error.
func NoError(t testing.TB, timeout time.Duration, try func() error) {
	t.Helper()
	Poller{timeout: timeout}.NoError(t, try)
}

// A Poller says how often and for how long a condition is checked.
type Poller struct {
	interval time.Duration // 0 means backoff
	timeout  time.Duration // 0 means that only the context ends the wait
}

// Every returns a Poller with a fixed interval, for measurements and expensive conditions.
func Every(interval time.Duration) Poller { return Poller{interval: interval} }

// For returns a Poller that gives up after the timeout.
func (p Poller) For(timeout time.Duration) Poller {
	p.timeout = timeout
	return p
}

// Retry calls try until it returns nil. If ctx ends or the timeout passes first, the result wraps
// both the reason and the last error of try.
func (p Poller) Retry(ctx context.Context, try func() error) error {
	began := time.Now()
	for {
		err := try()
		if err == nil {
			return nil
		}
		elapsed := time.Since(began)
		if p.timeout > 0 && elapsed >= p.timeout {
			return fmt.Errorf("%w after %v: %w", context.DeadlineExceeded, p.timeout, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(p.delay(elapsed)):
		}
	}
}

// Wait is like Retry, but waits until cond returns true.
func (p Poller) Wait(ctx context.Context, what string, cond func() bool) error {
	return p.Retry(ctx, expect(what, cond))
}

// Until waits until cond returns true, and fails the test after the timeout, which must be set.
func (p Poller) Until(t testing.TB, what string, cond func() bool) {
	t.Helper()
	p.NoError(t, expect(what, cond))
}

// NoError calls try until it returns nil, and fails the test after the timeout, which must be set.
func (p Poller) NoError(t testing.TB, try func() error) {
	t.Helper()
	// The test's own context has already ended when its cleanup runs.
	if err := p.Retry(context.Background(), try); err != nil {
		t.Fatal(err)
	}
}

// delay returns the time until the next check. The backoff prolongs a wait by about a tenth at most.
func (p Poller) delay(elapsed time.Duration) time.Duration {
	if p.interval > 0 {
		return p.interval
	}
	return min(max(elapsed/10, time.Millisecond), 10*time.Millisecond)
}

// expect returns a function that fails while cond is false.
func expect(what string, cond func() bool) func() error {
	unmet := errors.New("waiting for: " + what)
	return func() error {
		if cond() {
			return nil
		}
		return unmet
	}
}
