package gateway

import (
	"context"
	"net/http"
	"runtime"
	"time"

	"github.com/chronik-go/chronik/internal/base/waits"
)

// freeBytes is the size up to which a reservation is not charged to its pool. The connection limit bounds such memory.
// Larger reservations grow in steps of this size.
const freeBytes = 16 << 10

var errBudgetExhausted = Refuse(http.StatusServiceUnavailable, "too many large requests are being served: try again later")

// reservation is one request's share of a pool. A request reserves memory before it allocates it, and ends with set(0).
// The zero value can't grow beyond freeBytes.
type reservation struct {
	pool    *pool
	client  string         // the user and the address
	monitor *waits.Monitor // may be nil
	holder  *waits.Holder  // may be nil
	timeout time.Duration  // bounds each wait
	used    int            // the bytes that the request keeps
	held    int            // the bytes that the pool has granted; the pool writes it, during calls by the request
}

// add reserves n more bytes for memory that the request keeps. It waits for them if necessary.
func (r *reservation) add(ctx context.Context, n int) error {
	if err := r.ensure(ctx, n); err != nil {
		return err
	}
	r.used += n
	r.makeRoom(n)
	return nil
}

// makeRoom collects garbage if an allocation of n bytes is huge for this node.
func (r *reservation) makeRoom(n int) {
	if n > freeBytes && n > r.pool.huge {
		runtime.GC()
	}
}

// ensure is like add for temporary memory, which later calls use again.
func (r *reservation) ensure(ctx context.Context, n int) error {
	size := r.used + n
	if r.covers(size) {
		return nil
	}
	if size > r.pool.largest {
		return Refuse(http.StatusRequestEntityTooLarge, "the request needs at least %d MiB, which is more than half of the node's "+
			"--memory-limit: use fewer or smaller records, or a Kafka client", size>>20)
	}
	c := r.pool.claim(r, roundUp(size))
	select {
	case <-c.granted:
		return nil
	default:
	}

	wait := r.monitor.Queue(r.pool.kind).Begin()
	defer wait.End()
	select {
	case <-c.granted:
		return nil
	case <-ctx.Done():
	case <-r.pool.stop:
	case <-time.After(r.timeout):
	}
	if !r.pool.withdraw(c) {
		return errBudgetExhausted
	}
	return nil
}

// covers reports whether the request may use size bytes in all.
func (r *reservation) covers(size int) bool { return size <= max(r.held, freeBytes) }

// tryCover grows the reservation to size bytes in all, if that needs no waiting.
func (r *reservation) tryCover(size int) bool {
	return r.covers(size) || r.pool.withdraw(r.pool.claim(r, roundUp(size)))
}

func roundUp(size int) int { return (size + freeBytes - 1) / freeBytes * freeBytes }

// measure calls allocate, whose result has an unknown size, and then adds the result's capacity. Only a few requests
// of a pool are between these two steps at a time. Callers first ensure the usual size, so that they rarely wait there.
func (r *reservation) measure(ctx context.Context, allocate func() []byte) ([]byte, error) {
	if overdrawn, _ := r.pool.overdrawnBy(r); !overdrawn { // The others may be waiting for the overdraft.
		if err := r.awaitMeasuring(ctx); err != nil {
			return nil, err
		}
		defer func() { <-r.pool.measuring }()
	}
	b := allocate()
	return b, r.add(ctx, cap(b))
}

// awaitMeasuring takes a place in pool.measuring.
func (r *reservation) awaitMeasuring(ctx context.Context) error {
	wait := r.monitor.Queue(r.pool.kind).Begin()
	defer wait.End()

	select {
	case r.pool.measuring <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(r.timeout):
	}
	return errBudgetExhausted
}

// reuse makes n added bytes available to the request's next allocations.
func (r *reservation) reuse(n int) { r.used -= n }

// set resizes the reservation to the memory that is still in use, and returns the rest to the pool.
func (r *reservation) set(size int) {
	r.used = size
	if size <= freeBytes {
		size = 0
	}
	if size != r.held && r.pool != nil {
		r.pool.resize(r, size)
	}
}

// crowds reports whether the request holds memory of a pool that is more than half full.
func (r *reservation) crowds() bool { return r.held > 0 && r.pool.inUse() > r.pool.limit/2 }

// blocksOthers reports whether the request exceeds its pool while others wait.
func (r *reservation) blocksOthers() bool {
	if r.held == 0 {
		return false
	}
	_, contended := r.pool.overdrawnBy(r)
	return contended
}
