// Package capacity limits the memory that requests hold. Requests that exceed a limit wait in FIFO order. A claim is
// one request for bytes of a limit, which is queued until it is granted.
package capacity

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// Limit bounds the bytes that are held at a time. A request that waits for bytes holds up its own
// connection and no other. So a flood of requests is served late, or refused, and takes no more
// memory than the limit.
//
// A claim that is larger than the limit is granted when nothing else is held.
type Limit struct {
	clk clock.Clock

	mu    sync.Mutex
	limit int64
	used  int64
	queue list.List // of *claim
}

type claim struct {
	n       int64
	beyond  int64         // further bytes that are granted with n, even if they exceed the limit
	granted chan struct{} // closed with mu held
}

// NewLimit returns a limit of the given number of bytes.
func NewLimit(clk clock.Clock, bytes int64) *Limit { return &Limit{clk: clk, limit: bytes} }

// Add counts n bytes that are held already, even beyond the limit.
func (l *Limit) Add(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used += n
}

// TryAcquire takes n bytes if that needs no waiting.
func (l *Limit) TryAcquire(n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queue.Len() > 0 || l.used > 0 && l.used+n > l.limit {
		return false
	}
	l.used += n
	return true
}

// Release gives n bytes back, and grants them to waiters.
func (l *Limit) Release(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used -= n
	l.grantLocked()
}

// grantLocked grants the claims that fit, in order.
func (l *Limit) grantLocked() {
	for e := l.queue.Front(); e != nil; e = l.queue.Front() {
		c := e.Value.(*claim)
		if l.used > 0 && l.used+c.n > l.limit {
			return
		}
		l.used += c.n + c.beyond
		l.queue.Remove(e)
		close(c.granted)
	}
}

// Acquire takes n bytes. It waits for them until the timeout, the end of ctx or the closing of
// stop, and returns false if it did not get them.
func (l *Limit) Acquire(ctx context.Context, n int64, timeout time.Duration, stop <-chan struct{}) bool {
	return l.acquire(ctx, n, 0, timeout, stop)
}

func (l *Limit) acquire(ctx context.Context, n, beyond int64, timeout time.Duration, stop <-chan struct{}) bool {
	c := &claim{n: n, beyond: beyond, granted: make(chan struct{})}
	l.mu.Lock()
	e := l.queue.PushBack(c)
	l.grantLocked()
	l.mu.Unlock()
	select {
	case <-c.granted:
		return true
	default:
	}
	late, end := clock.After(l.clk, timeout)
	defer end()
	clock.Select(l.clk, c.granted, late, ctx.Done(), stop)
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-c.granted: // The claim may have been granted after the wait ended.
		return true
	default:
	}
	l.queue.Remove(e)
	l.grantLocked() // a smaller claim may have waited behind this one
	return false
}

// AcquireUpTo takes as many bytes as are free, n at most, and returns their number. It takes none
// while others wait.
func (l *Limit) AcquireUpTo(n int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queue.Len() > 0 {
		return 0
	}
	n = max(min(n, l.limit-l.used), 0)
	l.used += n
	return n
}

// AcquireFree is like AcquireUpTo, but takes free bytes even while other claims wait. It is for a caller that has
// already waited its turn.
func (l *Limit) AcquireFree(n int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = max(min(n, l.limit-l.used), 0)
	l.used += n
	return n
}

// Waiting returns how many claims wait.
func (l *Limit) Waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue.Len()
}

// InUse returns the bytes that are held.
func (l *Limit) InUse() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.used
}

// MaxKeptName is above the length of any topic's name. Connections and fetch sessions do not cache a client-supplied
// name that is longer than this.
const MaxKeptName = 255
