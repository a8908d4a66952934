package quota

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
)

// window is how long a client may save up unused quota, in seconds. Kafka averages rates over the same period.
const window = 10

// Budgets count the clients' use of a node. They are safe for concurrent use, and read no clock.
//
// Each budget is a token bucket that may go into debt, so that a request of any size is served. Kafka instead sums
// bytes and requests over eleven seconds, and forgets older traffic. With that method, a client whose batches exceed
// the allowed sum would either keep exceeding its quota or get nothing. For steady clients, both methods give the same
// result.
type Budgets struct {
	mu    sync.Mutex
	by    map[budgetKey]*budget
	sweep int // the number of budgets at which evictIdle next removes those of idle clients
}

type budgetKey struct {
	kind Kind
	of   Entity
	sum  [sha256.Size]byte // the hash that replaces a client id longer than maxKeptID
}

// maxKeptID bounds the bytes of a client id in a key. Clients choose ids of up to 32 KiB, and their
// budgets outlast their connections.
const maxKeptID = 255

func keyOf(k Kind, of Entity) budgetKey {
	key := budgetKey{kind: k, of: of}
	if id := of.Client.Name; len(id) > maxKeptID {
		key.of.Client.Name, key.sum = "", sha256.Sum256([]byte(id))
	}
	return key
}

type budget struct {
	rate, tokens float64
	at           time.Time
}

// full reports whether the token bucket has refilled, so that it is equivalent to a new one.
func (b *budget) full(now time.Time) bool {
	return b.tokens+throttle.Earned(now.Sub(b.at), b.rate) >= window*b.rate
}

// minSweep is the number of budgets below which none are evicted.
const minSweep = 1024

// Spend subtracts n from the budget of a limit, and returns how long the client must wait until any debt is paid off.
func (b *Budgets) Spend(now time.Time, k Kind, l Limit, n float64) time.Duration {
	if l.Rate <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.get(now, k, l)
	x.tokens -= n
	return x.wait()
}

// Take subtracts n from the budget of a limit if the budget has n tokens or is full. Otherwise it subtracts nothing,
// and returns how long the client must wait until Take would succeed.
func (b *Budgets) Take(now time.Time, k Kind, l Limit, n float64) (wait time.Duration) {
	if l.Rate <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.get(now, k, l)
	if lacks := min(n, window*x.rate) - x.tokens; lacks > 0 {
		return max(time.Duration(lacks/x.rate*float64(time.Second)), 1)
	}
	x.tokens -= n
	return 0
}

// Wait returns how long a client must wait until its budget is out of debt.
func (b *Budgets) Wait(now time.Time, k Kind, l Limit) time.Duration { return b.Spend(now, k, l, 0) }

// Left returns how much a client may use now without going into debt, at least 0. l.Rate must be above 0.
func (b *Budgets) Left(now time.Time, k Kind, l Limit) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(0, b.get(now, k, l).tokens)
}

func (x *budget) wait() time.Duration {
	if x.tokens >= 0 {
		return 0
	}
	return time.Duration(-x.tokens / x.rate * float64(time.Second))
}

// get returns the budget of a limit, refilled up to now. It creates the budget if needed.
func (b *Budgets) get(now time.Time, k Kind, l Limit) *budget {
	key := keyOf(k, l.Of)
	x := b.by[key]
	if x == nil {
		b.evictIdle(now)
		x = &budget{rate: l.Rate, tokens: window * l.Rate, at: now}
		b.by[key] = x
		return x
	}
	if d := now.Sub(x.at); d > 0 {
		x.tokens, x.at = x.tokens+throttle.Earned(d, x.rate), now
	}
	if x.rate != l.Rate {
		// The quota has changed. A credit or debt is scaled to be worth as many seconds as before, but a debt never
		// grows. So a higher quota shortens the wait that a far too low quota has caused.
		if x.tokens > 0 || l.Rate < x.rate {
			x.tokens *= l.Rate / x.rate
		}
		x.rate = l.Rate
	}
	x.tokens = min(x.tokens, window*x.rate)
	return x
}

// evictIdle removes the budgets of idle clients whenever the number of budgets has doubled.
func (b *Budgets) evictIdle(now time.Time) {
	if b.by == nil {
		b.by, b.sweep = map[budgetKey]*budget{}, minSweep
	}
	if len(b.by) < b.sweep {
		return
	}
	for key, x := range b.by {
		if x.full(now) {
			delete(b.by, key)
		}
	}
	b.sweep = max(minSweep, 2*len(b.by))
}
