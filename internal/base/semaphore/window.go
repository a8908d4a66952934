package semaphore

import (
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

const (
	slowBatch  = 2 * time.Second
	quickBatch = 500 * time.Millisecond
)

// WindowConfig configures any number of windows. Each begins at Start bytes, and stays between Least and Most.
type WindowConfig struct {
	Clock              clock.Clock
	Waits              *waits.Queue // may be nil
	Start, Least, Most int64
}

// Window limits the bytes of produced batches in flight. While a batch waits for it, its connection is not read, so
// that TCP applies backpressure. Rejecting the batch would be worse: a client with several requests in flight would
// retry the batch after later batches had been accepted, which reorders them.
//
// The limit adapts to the latency of the batches, because an accepted batch must be answered long before its client
// gives up, on a slow disk as on a fast one. It is halved when a batch takes longer than slowBatch, and grows while
// batches are written in less than quickBatch and others wait. A batch that fails quickly does not raise the limit,
// because many such failures are caused by overload. An idle window begins anew.
type Window struct {
	Semaphore
	cfg    *WindowConfig
	halved time.Time // when the limit was last halved; guarded by the semaphore's lock
}

// Init prepares a zero Window for its first use.
func (w *Window) Init(cfg *WindowConfig) {
	w.cfg = cfg
	w.Waits = cfg.Waits
	w.limit = min(cfg.Start, cfg.Most)
}

// Acquire takes n bytes. It waits in line for them until the timeout or the end of ctx, and returns false if it did not
// get them. timeout is called only if there is something to wait for.
func (w *Window) Acquire(ctx context.Context, n int64, timeout func() time.Duration) bool {
	return w.TryAcquire(n) || w.Await(ctx, w.cfg.Clock, w.Claim(n, 0), timeout(), nil)
}

// Release gives n bytes back. took is how long their batch was in flight, and written says whether it succeeded.
func (w *Window) Release(n int64, took time.Duration, written bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.used -= n
	contended := w.queue.Len() > 0
	switch {
	case w.used == 0 && !contended:
		w.limit = w.cfg.Start
	case took > slowBatch:
		// Batches that were in flight together are slow for the same reason: they halve the limit once.
		if now := w.cfg.Clock.Now(); now.Sub(w.halved) > took {
			w.halved = now
			w.limit = max(w.limit/2, w.cfg.Least)
		}
	case written && took < quickBatch && contended:
		w.limit += n
	}
	w.limit = min(w.limit, w.cfg.Most)
	w.serveLocked()
}
