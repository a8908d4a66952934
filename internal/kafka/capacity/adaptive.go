package capacity

import (
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Adaptive has a limit for each key on the bytes of produced batches in flight: a key is a partition, or a node that
// batches are forwarded to. While a batch waits for capacity its connection is not read, so that TCP applies
// backpressure. Refusing the batch would be worse: a client with several requests in flight would retry the batch after
// later batches had been accepted, which reorders them.
//
// Each limit adapts to the latency of its batches, because an accepted batch must be answered long before its client
// gives up, on a slow disk as on a fast one. The limit is halved when a batch takes longer than slowBatch, and grows
// while batches are written in less than quickBatch and others wait. A batch that fails quickly does not raise the
// limit, because many such failures are caused by overload.
type Adaptive struct {
	clk                clock.Clock
	waits              *waits.Queue
	start, least, most int64
	shards             [16]shard
}

type shard struct {
	mu     sync.Mutex
	limits map[uint64]*keyLimit
}

// keyLimit is the limit of one key. It exists while a batch holds bytes of it or waits for them.
type keyLimit struct {
	Limit
	halved time.Time // when the limit was last halved; guarded by the semaphore's lock
	refs   int       // batches that hold or wait for bytes; guarded by the shard's mu
}

const (
	slowBatch  = 2 * time.Second
	quickBatch = 500 * time.Millisecond
)

// NewAdaptive returns limits that begin at start bytes and stay between least and most.
func NewAdaptive(clk clock.Clock, start, least, most int64) *Adaptive {
	a := &Adaptive{clk: clk, start: min(start, most), least: min(least, most), most: most}
	for i := range a.shards {
		a.shards[i].limits = map[uint64]*keyLimit{}
	}
	return a
}

// ReportTo makes new limits report their waits to queue, which may be nil. It returns a.
func (a *Adaptive) ReportTo(queue *waits.Queue) *Adaptive {
	a.waits = queue
	return a
}

// Share is the part of a key's limit that one batch holds. It must be released.
type Share struct {
	of  *Adaptive
	l   *keyLimit
	key uint64
	n   int64
}

func (a *Adaptive) shard(key uint64) *shard { return &a.shards[key%uint64(len(a.shards))] }

func (a *Adaptive) share(key uint64, n int64) Share {
	s := a.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.limits[key]
	if l == nil {
		l = &keyLimit{Limit: Limit{clk: a.clk}}
		l.Init(a.start)
		l.Waits = a.waits
		s.limits[key] = l
	}
	l.refs++
	return Share{a, l, key, n}
}

func (s Share) unref() {
	sh := s.of.shard(s.key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s.l.refs--
	if s.l.refs == 0 {
		delete(sh.limits, s.key)
	}
}

// Acquire takes n bytes of a key's limit. It waits in line for them until the timeout or the end of
// ctx, and returns false if it did not get them. timeout is called only if there is something to
// wait for.
func (a *Adaptive) Acquire(ctx context.Context, key uint64, n int64, timeout func() time.Duration) (Share, bool) {
	s := a.share(key, n)
	if s.l.TryAcquire(n) || s.l.Acquire(ctx, n, timeout(), nil) {
		return s, true
	}
	s.unref()
	return Share{}, false
}

// TryAcquire is like Acquire, but does not wait.
func (a *Adaptive) TryAcquire(key uint64, n int64) (Share, bool) {
	s := a.share(key, n)
	if s.l.TryAcquire(n) {
		return s, true
	}
	s.unref()
	return Share{}, false
}

// Add takes n bytes even beyond the limit, for a batch that has waited before.
func (a *Adaptive) Add(key uint64, n int64) Share {
	s := a.share(key, n)
	s.l.Add(n)
	return s
}

// Release gives the bytes back. took is how long the batch was in flight, and written says whether
// it succeeded.
func (s Share) Release(took time.Duration, written bool) {
	s.l.ReleaseAndResize(s.n, func(limit int64, contended bool) int64 {
		switch {
		case took > slowBatch:
			// Batches that were in flight together are slow for the same reason: they halve the limit once.
			if now := s.of.clk.Now(); now.Sub(s.l.halved) > took {
				s.l.halved = now
				return max(limit/2, s.of.least)
			}
		case written && took < quickBatch && contended:
			return min(limit+s.n, s.of.most)
		}
		return limit
	})
	s.unref()
}
