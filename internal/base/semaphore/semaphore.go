// Package semaphore limits the bytes that are held at a time.
//
// Waiters are served in FIFO order, so that small claims can't starve a large one. A claim that is larger than the limit
// is granted when nothing else is held. Whoever waits for more bytes while holding some must use an Account.
//
// Unlike golang.org/x/sync/semaphore it can be resized and exceeded, and callers can wait on a simulated clock.
package semaphore

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Semaphore is a limit in bytes with a queue of waiters. It is safe for concurrent use.
type Semaphore struct {
	// Waits learns of the waits in Await and Account.Grow. Other callers of Claim report their own. It may be nil, and
	// must be set before the first use.
	Waits *waits.Queue

	mu        sync.Mutex
	limit     int64
	used      int64     // may exceed limit
	queue     list.List // of *Claim, oldest first; the first one does not fit
	growing   int64     // the part of used that is held by accounts with a claim in the queue
	overdraft *Account  // the account that may exceed the limit, or nil
}

// Claim is a place in the queue. Each has its own channel, so that a grant wakes only one of thousands of waiters.
type Claim struct {
	bytes   int64
	extra   int64
	holder  *Account // the claiming account if it already holds bytes, otherwise nil
	place   *list.Element
	granted chan struct{} // closed with Semaphore.mu held
}

// Ready returns a channel that is closed when the claim is granted.
func (c *Claim) Ready() <-chan struct{} { return c.granted }

// Granted reports whether the claim has been granted.
func (c *Claim) Granted() bool {
	select {
	case <-c.granted:
		return true
	default:
		return false
	}
}

// New returns a semaphore of limit bytes.
func New(limit int64) *Semaphore { return &Semaphore{limit: limit} }

// NewWatched is like New, and sets Waits.
func NewWatched(limit int64, queue *waits.Queue) *Semaphore {
	return &Semaphore{Waits: queue, limit: limit}
}

// Init sets the limit of a zero Semaphore before its first use.
func (s *Semaphore) Init(limit int64) { s.limit = limit }

// Claim queues for n bytes. Once they fit, it also takes extra bytes, even beyond the limit. The claim may be granted
// already. A caller that stops waiting must call Withdraw.
func (s *Semaphore) Claim(n, extra int64) *Claim {
	c := &Claim{bytes: n, extra: extra, granted: make(chan struct{})}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueueLocked(c)
	return c
}

// Withdraw ends the wait for a claim, and must be called once at most. If it returns true, the claim was granted first,
// and the caller holds the bytes.
func (s *Semaphore) Withdraw(c *Claim) (granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Granted() {
		return true
	}

	s.dequeueLocked(c)
	s.serveLocked() // A smaller claim may have waited behind this one.
	return false
}

// Await waits for a claim until the timeout, the end of ctx or the closing of stop, and reports whether it was granted.
func (s *Semaphore) Await(
	ctx context.Context, clk clock.Clock, c *Claim, timeout time.Duration, stop <-chan struct{},
) bool {
	if c.Granted() {
		return true
	}

	wait := s.Waits.Begin()
	defer wait.End()

	timedOut, stopTimer := clock.After(clk, timeout)
	defer stopTimer()
	clock.Select(clk, c.Ready(), timedOut, ctx.Done(), stop)
	return s.Withdraw(c)
}

// TryAcquire takes n bytes if that needs no waiting.
func (s *Semaphore) TryAcquire(n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.admitsLocked(n) {
		return false
	}
	s.used += n
	return true
}

// AcquireUpTo takes as many bytes as are free, n at most, and returns their number. It takes none while others wait.
func (s *Semaphore) AcquireUpTo(n int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue.Len() > 0 {
		return 0
	}
	return s.takeFreeLocked(n)
}

// AcquireFree is like AcquireUpTo, but overtakes the queue. It is for a caller that has already waited its turn.
func (s *Semaphore) AcquireFree(n int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.takeFreeLocked(n)
}

// Add counts n bytes that are held already, even beyond the limit.
func (s *Semaphore) Add(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used += n
}

// TryAdd is like Add for a caller that holds own bytes, but fails if the other holders alone have reached the limit.
func (s *Semaphore) TryAdd(n, own int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used-own >= s.limit {
		return false
	}
	s.used += n
	return true
}

// Release gives n bytes back, and grants them to waiters.
func (s *Semaphore) Release(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
	s.serveLocked()
}

// Resize changes the limit. Bytes that are held stay held.
func (s *Semaphore) Resize(limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = limit
	s.serveLocked()
}

// Size returns the limit.
func (s *Semaphore) Size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit
}

// InUse returns the bytes that are held.
func (s *Semaphore) InUse() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// Waiting returns how many claims wait.
func (s *Semaphore) Waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queue.Len()
}

func (s *Semaphore) fitsLocked(n int64) bool { return s.used <= 0 || s.used+n <= s.limit }

// admitsLocked reports whether a newcomer gets n bytes without waiting.
func (s *Semaphore) admitsLocked(n int64) bool { return s.queue.Len() == 0 && s.fitsLocked(n) }

func (s *Semaphore) takeFreeLocked(most int64) int64 {
	n := max(min(most, s.limit-s.used), 0)
	s.used += n
	return n
}

func (s *Semaphore) enqueueLocked(c *Claim) {
	c.place = s.queue.PushBack(c)
	if c.holder != nil {
		s.growing += c.holder.held
	}
	s.serveLocked()
}

func (s *Semaphore) dequeueLocked(c *Claim) {
	s.queue.Remove(c.place)
	if c.holder != nil {
		s.growing -= c.holder.held
	}
}

// serveLocked grants the claims that fit, in order, and then passes a free overdraft on.
func (s *Semaphore) serveLocked() {
	for s.queue.Len() > 0 {
		first := s.queue.Front().Value.(*Claim)
		if !s.fitsLocked(first.bytes) {
			break
		}
		s.grantLocked(first)
	}

	// Overdrafts must not add up. So while the limit is exceeded, the next one waits for whoever can still release bytes.
	// But those always get half the limit. Waiting accounts may hold all of it, and would then complete one at a time,
	// each after the release of the one before. So at worst, used is one and a half limits and one account.
	hasRoom := s.used <= max(s.limit, s.growing+s.limit/2)
	if s.overdraft == nil && s.growing > 0 && hasRoom {
		s.grantOverdraftLocked()
	}
}

func (s *Semaphore) grantLocked(c *Claim) {
	s.dequeueLocked(c)
	s.used += c.bytes + c.extra
	close(c.granted)
}
