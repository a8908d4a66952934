package capacity

import (
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
)

// Adaptive has a semaphore.Window for each key, on the bytes of batches that this node forwards. A key is a partition,
// or a connection and a node.
type Adaptive struct {
	cfg    semaphore.WindowConfig
	shards [16]shard
}

type shard struct {
	mu     sync.Mutex
	limits map[uint64]*keyLimit
}

// keyLimit is the limit of one key. It exists while a batch holds bytes of it or waits for them.
type keyLimit struct {
	semaphore.Window
	refs int // batches that hold or wait for bytes; guarded by the shard's mu
}

// NewAdaptive returns limits that are all idle.
func NewAdaptive(cfg semaphore.WindowConfig) *Adaptive {
	a := &Adaptive{cfg: cfg}
	for i := range a.shards {
		a.shards[i].limits = map[uint64]*keyLimit{}
	}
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
		l = new(keyLimit)
		l.Init(&a.cfg)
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

// Acquire is semaphore.Window.Acquire for a key's limit.
func (a *Adaptive) Acquire(ctx context.Context, key uint64, n int64, timeout func() time.Duration) (Share, bool) {
	s := a.share(key, n)
	if s.l.Acquire(ctx, n, timeout) {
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

// Release gives the bytes back. The arguments are those of semaphore.Window.Release.
func (s Share) Release(took time.Duration, written bool) {
	s.l.Release(s.n, took, written)
	s.unref()
}
