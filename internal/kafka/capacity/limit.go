// Package capacity limits the memory that requests hold. Requests that exceed a limit wait in FIFO order. A claim is
// one request for bytes of a limit, which is queued until it is granted.
package capacity

import (
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Limit bounds the bytes that are held at a time. A request that waits for bytes holds up its own
// connection and no other. So a flood of requests is served late, or refused, and takes no more
// memory than the limit.
//
// A claim that is larger than the limit is granted when nothing else is held.
type Limit struct {
	semaphore.Semaphore
	clk clock.Clock
}

// NewLimit returns a limit of the given number of bytes.
func NewLimit(clk clock.Clock, bytes int64) *Limit {
	l := &Limit{clk: clk}
	l.Init(bytes)
	return l
}

// ReportTo makes a new limit report its waits to queue, which may be nil. It returns the limit.
func (l *Limit) ReportTo(queue *waits.Queue) *Limit {
	l.Waits = queue
	return l
}

// Acquire takes n bytes. It waits for them until the timeout, the end of ctx or the closing of
// stop, and returns false if it did not get them.
func (l *Limit) Acquire(ctx context.Context, n int64, timeout time.Duration, stop <-chan struct{}) bool {
	return l.acquire(ctx, n, 0, timeout, stop)
}

// acquire is like Acquire, and also takes extra bytes, which may exceed the limit.
func (l *Limit) acquire(ctx context.Context, n, extra int64, timeout time.Duration, stop <-chan struct{}) bool {
	return l.Await(ctx, l.clk, l.Claim(n, extra), timeout, stop)
}

// MaxKeptName is above the length of any topic's name. Connections and fetch sessions do not cache a client-supplied
// name that is longer than this.
const MaxKeptName = 255
