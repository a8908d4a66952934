package wal

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

const (
	// extendTime is how long after a miss new entries may exceed the cache's limit.
	extendTime = 10 * time.Second
	// keepTime is how long each such entry stays beyond the limit. It covers a follower that lags by as much.
	keepTime = time.Second
)

// cache limits how much memory the entries of all groups take. Entries are evicted in the order in
// which they were added, by a queue of tickets. A ticket whose entries are not all applied and
// written goes to the end of the queue again.
//
// A cache uses all memory that its limit allows. So it may grow beyond limit, up to maxLimit, only while readers miss it,
// and only for the entries of the last keepTime. A log that writes less than limit in that time never exceeds it.
//
// Lock order: push and trim lock groups, so they must not be called with a group's lock held. mu is
// not held while they do.
type cache struct {
	lim      *Limits
	clock    clock.Clock
	limit    int64
	maxLimit int64
	bytes    atomic.Int64

	mu       sync.Mutex
	queue    []ticket
	head     int    // index in queue of the next ticket to evict
	checking int    // tickets that dropStale has taken out of the queue
	checkAt  int    // length of the queue at which dropStale runs again
	last     uint64 // the latest window id

	extendedUntil time.Time   // extendTime after the last miss; zero once that has passed
	shrinker      clock.Timer // calls shrink; nil unless entries are kept beyond limit
	closed        bool
}

// ticket is an element of the eviction queue. It stands for a group's entries up to index or, if window is not 0, for
// the range of prefetched entries with that id.
type ticket struct {
	g      *Group
	index  uint64
	window uint64
	bytes  int64
	// keepUntil is when the entries may no longer exceed the cache's limit. It is zero if they never may.
	keepUntil time.Time
}

// push adds a ticket for entries that are in memory now, and evicts others if there are too many.
func (c *cache) push(t ticket) {
	c.mu.Lock()
	merged := c.mergeIntoNewest(t)
	if merged {
		c.mu.Unlock()
		return
	}
	t.keepUntil = c.keepUntil()
	c.queue = append(c.queue, t)
	c.mu.Unlock()

	c.dropStale()
	c.trim()
}

// mergeIntoNewest extends the queue's newest ticket by t, if both are for the tail of the same group and together do not
// exceed Limits.CacheTicket. It says whether it has done so. mu must be held.
func (c *cache) mergeIntoNewest(t ticket) bool {
	if t.window != 0 || len(c.queue) <= c.head {
		return false
	}

	newest := &c.queue[len(c.queue)-1]
	if newest.g != t.g || newest.window != 0 || newest.bytes+t.bytes > c.lim.CacheTicket {
		return false
	}
	newest.index = max(newest.index, t.index)
	newest.bytes += t.bytes
	return true
}

// missed notes that a reader has had to read entries from a file.
func (c *cache) missed() {
	if c.maxLimit <= c.limit {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.extendedUntil = c.clock.Now().Add(extendTime)
}

// keepUntil returns ticket.keepUntil for a new ticket. mu must be held.
func (c *cache) keepUntil() time.Time {
	if c.extendedUntil.IsZero() {
		return time.Time{}
	}

	now := c.clock.Now()
	if now.After(c.extendedUntil) {
		c.extendedUntil = time.Time{}
		return time.Time{}
	}
	return now.Add(keepTime)
}

// keeps reports whether a ticket's entries stay, although the cache exceeds its limit. mu must be held.
func (c *cache) keeps(t *ticket) bool {
	return !t.keepUntil.IsZero() && c.bytes.Load() <= c.maxLimit && c.clock.Now().Before(t.keepUntil)
}

// shrinkLater makes sure that kept entries are evicted even if the writes stop. mu must be held.
func (c *cache) shrinkLater() {
	if c.shrinker == nil && !c.closed {
		c.shrinker = c.clock.AfterFunc(keepTime, c.shrink)
	}
}

// shrink is trim for the whole queue.
func (c *cache) shrink() {
	c.mu.Lock()
	c.shrinker = nil
	tickets := len(c.queue) - c.head
	c.mu.Unlock()

	c.evict(tickets)
}

// close stops the timer.
func (c *cache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.shrinker != nil {
		c.shrinker.Stop()
	}
}

// dropStale removes the tickets whose entries have left memory in other ways, for example because
// they were replaced. Without it the queue could grow without limit. It runs each time the queue
// has doubled. While it examines the tickets, the queue has only those that were added since.
func (c *cache) dropStale() {
	c.mu.Lock()
	old := c.queue[c.head:]
	if c.checking > 0 || len(old) < max(c.checkAt, c.lim.CacheStale) {
		c.mu.Unlock()
		return
	}
	c.queue = nil
	c.head = 0
	c.checking = len(old)
	c.mu.Unlock()

	keep := make([]ticket, 0, len(old)/2)
	for _, t := range old {
		if !t.stale() {
			keep = append(keep, t)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(keep, c.queue[c.head:]...)
	c.head = 0
	c.checking = 0
	c.checkAt = 2 * len(c.queue)
}

// stale says whether none of the ticket's entries are in memory.
func (t *ticket) stale() bool {
	t.g.mu.Lock()
	defer t.g.mu.Unlock()
	if t.window != 0 {
		return !slices.ContainsFunc(t.g.cold, func(w window) bool { return w.id == t.window })
	}
	return len(t.g.tail) == 0 || t.g.tailFirst() > t.index
}

// forget removes the tickets of a group that has no entries in memory any more. Otherwise they
// would keep the Group itself in memory.
func (c *cache) forget(g *Group) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = slices.DeleteFunc(c.queue[c.head:], func(t ticket) bool { return t.g == g })
	c.head = 0
}

// pop removes the first ticket of the queue. mu must be held.
func (c *cache) pop() ticket {
	t := c.queue[c.head]
	c.queue[c.head] = ticket{}
	c.head++

	mostlyPopped := c.head > 1024 && c.head > len(c.queue)/2
	if mostlyPopped {
		n := copy(c.queue, c.queue[c.head:])
		clear(c.queue[n:]) // tickets would keep removed groups in memory
		c.queue = c.queue[:n]
		c.head = 0
	}
	return t
}

// trim evicts entries until the cache is within its limit, or Limits.CacheSteps tickets have been
// handled.
func (c *cache) trim() { c.evict(c.lim.CacheSteps) }

// evict is trim for at most the given number of tickets.
func (c *cache) evict(tickets int) {
	for i := 0; i < tickets && c.bytes.Load() > c.limit; i++ {
		c.mu.Lock()
		if c.head == len(c.queue) {
			c.mu.Unlock()
			return
		}
		if c.keeps(&c.queue[c.head]) {
			c.shrinkLater()
			c.mu.Unlock()
			return
		}
		t := c.pop()
		c.mu.Unlock()

		if t.window != 0 {
			t.g.evictWindow(t.window)
			continue
		}

		remain := t.g.evict(t.index)
		if remain {
			c.mu.Lock()
			c.queue = append(c.queue, t)
			c.mu.Unlock()
		}
	}
}

func (c *cache) windowID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	return c.last
}
