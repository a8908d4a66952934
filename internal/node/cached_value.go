package node

import (
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// cachedValue caches a value that is computed from every partition. Several metrics share one such value, and
// any client may scrape them at any time.
type cachedValue[T any] struct {
	mu    sync.Mutex // held while the value is computed
	known bool
	at    time.Time
	last  T
}

// get returns the cached value if it is younger than age, and otherwise computes it.
func (r *cachedValue[T]) get(clk clock.Clock, age time.Duration, find func() T) T {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := clk.Now().Sub(r.at); !r.known || old < 0 || old >= age {
		r.last = find()
		r.at, r.known = clk.Now(), true
	}
	return r.last
}
