package poll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelay(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ interval, elapsed, want time.Duration }{
		{0, 0, ms},
		{0, 50 * ms, 5 * ms},
		{0, time.Hour, 10 * ms},
		{ms, time.Hour, ms},
		{time.Second, 0, time.Second},
	} {
		if got := Every(c.interval).delay(c.elapsed); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestRetry(t *testing.T) {
	stopped := errors.New("stopped")
	for _, c := range []struct {
		name                    string
		failures                int
		timeout, stopAt, endsAt time.Duration
		want                    error
	}{
		{"succeeds although the context has ended", 0, 0, 0, 0, nil},
		{"succeeds later", 3, 0, time.Hour, 3 * time.Second, nil},
		{"succeeds at the timeout", 60, time.Minute, time.Hour, time.Minute, nil},
		{"times out", 61, time.Minute, time.Hour, time.Minute, context.DeadlineExceeded},
		{"the context ends", 61, time.Minute, time.Millisecond, time.Millisecond, stopped},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeoutCause(t.Context(), c.stopAt, stopped)
			defer cancel()
			began, calls := time.Now(), 0
			err := Every(time.Second).For(c.timeout).Retry(ctx, func() error {
				calls++
				if calls <= c.failures {
					return io.EOF
				}
				return nil
			})
			if took := time.Since(began); took != c.endsAt || !errors.Is(err, c.want) {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, err, took, c.want, c.endsAt)
			}
			if err != nil && !errors.Is(err, io.EOF) {
				t.Errorf("%s: %v lacks the last error", c.name, err)
			}
		})
	}
}

// recorder records a failure instead of ending the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatal(args ...any) { r.failure = fmt.Sprint(args...) }

func TestTimeoutFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		Until(r, time.Second, "a leader", func() bool { return false })
		if want := "context deadline exceeded after 1s: waiting for: a leader"; r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
		NoError(r, time.Second, func() error { return io.EOF })
		if want := "context deadline exceeded after 1s: EOF"; r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
	})
}

func TestUntilWaitsInCleanup(t *testing.T) {
	t.Cleanup(func() {
		calls := 0
		Until(t, time.Minute, "the third call", func() bool {
			calls++
			return calls == 3
		})
		if calls != 3 {
			t.Errorf("got %d calls, want 3", calls)
		}
	})
}
