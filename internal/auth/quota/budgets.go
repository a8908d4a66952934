package quota

import (
	"crypto/sha256"
	"sync"
	"time"
)

// Budgets count the clients' use of a node, in one budget for each limit. They are safe for concurrent use, and read no
// clock.
type Budgets struct {
	mu    sync.Mutex
	by    map[budgetKey]*budget
	sweep int // the number of budgets at which evictIdle next removes those of idle clients
}

// Conn has the debts of one connection. Its zero value has none. It must not be copied after its first use, and must be
// passed to Budgets.Close in the end.
type Conn struct {
	debtors [kinds]debtor // guarded by Budgets.mu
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

// minSweep is the number of budgets below which none are evicted.
const minSweep = 1024

// Spend subtracts n from the budget of a limit, and returns how long the connection must wait. c may be nil if the use
// belongs to no connection.
func (b *Budgets) Spend(now time.Time, k Kind, l Limit, c *Conn, n float64) time.Duration {
	if l.Rate <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()

	if c == nil {
		c = &Conn{}
		defer c.debtors[k].leave()
	}
	return b.get(now, k, l).spend(&c.debtors[k], n)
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
		return max(x.timeToEarn(lacks), 1)
	}
	x.subtract(n)
	return 0
}

// Wait returns how long a connection must wait before it uses more. c may be nil.
func (b *Budgets) Wait(now time.Time, k Kind, l Limit, c *Conn) time.Duration {
	return b.Spend(now, k, l, c, 0)
}

// Left returns how much a client may use now without going into debt, at least 0. l.Rate must be above 0.
func (b *Budgets) Left(now time.Time, k Kind, l Limit) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(0, b.get(now, k, l).tokens)
}

// Close cancels the debts of a connection that has ended, except for the part that all connections inherit.
func (b *Budgets) Close(c *Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for k := range c.debtors {
		c.debtors[k].leave()
	}
}

// get returns the budget of a limit, refilled up to now. It creates the budget if needed.
func (b *Budgets) get(now time.Time, k Kind, l Limit) *budget {
	key := keyOf(k, l.Of)
	x := b.by[key]
	if x == nil {
		b.evictIdle(now)
		x = newBudget(now, k, l.Rate)
		b.by[key] = x
	}
	x.advance(now, l.Rate)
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
