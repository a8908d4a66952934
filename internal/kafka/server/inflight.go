package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
)

// pending is a request that was begun and is not finished.
type pending struct {
	finish        Finish
	key           int16
	correlationID int32
	frameBytes    int64
	budget        *semaphore.Semaphore // the one that frameBytes were taken from
	// delayed says that the handler delays the request on purpose, and uncounted that Config.MaxInFlight does not apply.
	delayed, uncounted bool
}

// inFlight has the requests of a connection that were begun and are not finished. The reader goroutine adds requests.
// The writer goroutine removes them from the queue in order, and ends when it finds the queue empty.
type inFlight struct {
	// freed wakes the reader. It buffers one signal, which may be stale, so the reader checks the limits again.
	freed chan struct{}

	delayed atomic.Int32 // the requests with pending.delayed

	mu          sync.Mutex
	queue       []pending  // the requests that the writer has yet to take; empty unless writerRuns
	queueArray  [4]pending // backs a short queue, which then allocates nothing
	writerRuns  bool
	requests    int       // those in the queue, and the one that is being finished
	uncounted   int       // those of them with pending.uncounted
	bytes       int64     // the sum of their frameBytes
	lastDone    time.Time // when the last request finished; initially when the connection opened
	readerWaits bool      // the reader's last check found a limit reached
}

func (f *inFlight) init() {
	f.freed = make(chan struct{}, 1)
	f.queue = f.queueArray[:0]
	f.lastDone = time.Now()
}

// readerStep is what the reader must do with a request that it has added.
type readerStep int

const (
	leaveToWriter readerStep = iota // It is queued, and the writer runs.
	startWriter                     // It is queued, and there is no writer yet.
	finishNow                       // It is not queued, and no request is before it.
)

// add counts a request until done is called for it.
func (f *inFlight) add(req pending, quick bool) readerStep {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.count(req, 1)
	if quick && !f.writerRuns {
		return finishNow
	}

	f.queue = append(f.queue, req)
	if f.writerRuns {
		return leaveToWriter
	}
	f.writerRuns = true
	return startWriter
}

// count adds a request to the sums with the sign 1, and removes it with -1. mu is held.
func (f *inFlight) count(req pending, sign int) {
	f.requests += sign
	f.bytes += int64(sign) * req.frameBytes
	if req.uncounted {
		f.uncounted += sign
	}
	if req.delayed {
		f.delayed.Add(int32(sign))
	}
}

func (f *inFlight) hasDelayed() bool { return f.delayed.Load() > 0 }

// next takes the next request from the queue. If there is none it returns false, and the writer must end.
func (f *inFlight) next() (pending, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.queue) == 0 {
		f.queue = f.queueArray[:0]
		f.writerRuns = false
		return pending{}, false
	}

	req := f.queue[0]
	f.queue[0] = pending{} // The array must not keep the frame alive.
	f.queue = f.queue[1:]
	return req, true
}

// done removes a finished request, and wakes the reader if it waits for capacity.
func (f *inFlight) done(req pending) {
	f.mu.Lock()
	f.lastDone = time.Now()
	f.count(req, -1)
	readerWaits := f.readerWaits
	f.mu.Unlock()

	if readerWaits {
		select {
		case f.freed <- struct{}{}:
		default: // A signal is already pending.
		}
	}
}

// awaitCapacity waits until the requests and their bytes are below the limits. If ctx has ended it returns its error,
// even if there is capacity.
func (f *inFlight) awaitCapacity(ctx context.Context, maxRequests int, maxBytes int64) error {
	for {
		f.mu.Lock()
		full := f.bytes >= maxBytes || f.requests-f.uncounted >= maxRequests
		f.readerWaits = full
		f.mu.Unlock()
		if !full {
			return ctx.Err()
		}

		select {
		case <-f.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// heldBytes returns the size of the frames in flight.
func (f *inFlight) heldBytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bytes
}

// idleSince returns when the connection last had a request in flight.
func (f *inFlight) idleSince() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.requests > 0 {
		return time.Now()
	}
	return f.lastDone
}
