package server

import (
	"container/list"
	"context"
	"errors"
	"sync"
)

var errClosed = errors.New("server: closed")

// budget bounds the bytes of all frames in flight on this node. A connection that needs more than is left waits, and is
// not read during that time. Claims are granted in the order of their arrival. Thousands of connections may wait, so a
// grant wakes up only the connection that gets the bytes.
//
// Large frames take their bytes in several steps, so that two of them could wait for each other
// forever. To prevent that, one frame at a time may exceed the limit: it holds the overdraft. The
// bytes in flight are therefore bounded by the limit plus one frame.
type budget struct {
	limit int64

	mu        sync.Mutex
	used      int64
	overdraft *account // of the frame that may exceed the limit; nil if there is none
	closed    bool
	queue     list.List // of *claim
}

// account has the bytes that one frame holds. It is used by one goroutine.
type account struct {
	b     *budget
	bytes int64
	grown int // how often bytes were asked for
}

// claim is one wait for bytes. ready is closed when they are granted, or when the budget is closed.
type claim struct {
	a       *account
	n       int64
	ready   chan struct{}
	granted bool
}

func newBudget(limit int64) *budget { return &budget{limit: limit} }

// smallFrame is the size of the largest frame that may use the reserve. Frequent requests are
// smaller: heartbeats, commits, fetches.
const smallFrame = 8 << 10

// grow takes n more bytes for a frame. A small frame asks once, for all its bytes. If it would have to wait for the
// main budget, which can take long with a slow disk, the frame uses Server.reserve, a separate budget for small frames.
func (s *Server) grow(ctx context.Context, a *account, n int64) error {
	if a.bytes == 0 {
		a.b = s.budget
		if n <= smallFrame {
			if a.tryGrow(n) {
				return nil
			}
			a.b = s.reserve
		}
	}
	return a.grow(ctx, n)
}

// tryGrow takes n more bytes for a if that needs no waiting.
func (a *account) tryGrow(n int64) bool {
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.queue.Len() > 0 || !b.fits(n) {
		return false
	}
	b.takeLocked(a, n)
	return true
}

// grow takes n more bytes for a. It waits for them until ctx ends.
func (a *account) grow(ctx context.Context, n int64) error {
	a.grown++
	b := a.b
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return errClosed
	}
	// No frame overtakes the waiting frames, except the holder of the overdraft, because they wait for it to complete.
	if b.overdraft == a || b.queue.Len() == 0 && b.fits(n) {
		b.takeLocked(a, n)
		b.mu.Unlock()
		return nil
	}
	c := &claim{a: a, n: n, ready: make(chan struct{})}
	e := b.queue.PushBack(c)
	b.serveLocked()
	b.mu.Unlock()
	select {
	case <-c.ready:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case c.granted: // even if ctx has ended too: the caller releases the account's bytes
		return nil
	case b.closed:
		return errClosed
	}
	b.queue.Remove(e)
	b.serveLocked() // a smaller claim may have waited behind this one
	return ctx.Err()
}

func (b *budget) fits(n int64) bool { return b.used+n <= b.limit || b.used == 0 }

func (b *budget) takeLocked(a *account, n int64) {
	b.used += n
	a.bytes += n
}

// serveLocked grants the claims that fit, in order. If the overdraft is free, it then goes to the
// first waiting frame that already holds bytes.
func (b *budget) serveLocked() {
	for e := b.queue.Front(); e != nil && b.fits(e.Value.(*claim).n); e = b.queue.Front() {
		b.grantLocked(e)
	}
	if b.overdraft != nil {
		return
	}
	for e := b.queue.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*claim); c.a.bytes > 0 {
			b.overdraft = c.a
			b.grantLocked(e)
			return
		}
	}
}

func (b *budget) grantLocked(e *list.Element) {
	c := b.queue.Remove(e).(*claim)
	b.takeLocked(c.a, c.n)
	c.granted = true
	close(c.ready)
}

// release gives back everything that a holds.
func (a *account) release() {
	a.settle()
	a.b.give(a.detach())
}

// detach resets a, and returns the number of bytes that it held. The caller must have called settle, and must return
// the bytes with budget.give.
func (a *account) detach() (n int64) {
	n, a.bytes, a.grown = a.bytes, 0, 0
	return n
}

// give gives n bytes back.
func (b *budget) give(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.serveLocked()
}

// settle gives back the overdraft if a holds it. Its frame is complete, and needs no more bytes.
func (a *account) settle() {
	if a.grown < 2 {
		return // only frames that grow can hold the overdraft
	}
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdraft == a {
		b.overdraft = nil
		b.serveLocked()
	}
}

func (b *budget) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	for e := b.queue.Front(); e != nil; e = b.queue.Front() {
		close(b.queue.Remove(e).(*claim).ready)
	}
}

func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
