package multiraft

import (
	"sync"
	"sync/atomic"
)

// mailbox is the inbox of a worker. Many goroutines post to it, and one takes everything in order.
// It uses a condition variable, which costs less than a channel operation for each of many small
// messages.
type mailbox[E any] struct {
	mu     sync.Mutex // guards the fields of this group
	cond   sync.Cond  // wakes the worker in wait
	items  []E
	free   []E // an empty slice, whose array the next items reuse
	tick   bool
	closed bool

	// due says that there are items or a tick. It is written under mu, and read without it.
	due atomic.Bool

	working atomic.Bool // the worker is between take and finish

	maxReused int // the capacity up to which arrays are reused; larger ones come from a burst
}

// init prepares one of a node's mailboxes of this kind. Together they keep a bounded amount of memory for reuse.
func (m *mailbox[E]) init(mailboxes int) {
	m.cond.L = &m.mu
	m.maxReused = 8192 / max(mailboxes, 2)
}

// post adds items, or returns false if the mailbox is closed.
func (m *mailbox[E]) post(items ...E) bool {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return false
	}

	m.items = append(m.items, items...)
	m.wakeAndUnlock()
	return true
}

// postTick makes a tick due. Ticks do not add up.
func (m *mailbox[E]) postTick() {
	m.mu.Lock()
	m.tick = true
	m.wakeAndUnlock()
}

// wakeAndUnlock makes a step due. It releases the lock before it wakes the worker, which may take a system call.
func (m *mailbox[E]) wakeAndUnlock() {
	woken := m.due.Swap(true)
	m.mu.Unlock()
	if !woken {
		m.cond.Signal()
	}
}

// take empties the mailbox. The caller owns the slice, and may return it with give. It calls finish when its
// step ends.
func (m *mailbox[E]) take() (items []E, tick bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	items = m.items
	tick = m.tick

	m.items = m.free[:0]
	m.free = nil
	m.tick = false
	m.working.Store(true)
	m.due.Store(false)
	return items, tick
}

func (m *mailbox[E]) finish() { m.working.Store(false) }

// give returns a slice from take, whose array is reused.
func (m *mailbox[E]) give(items []E) {
	if cap(items) == 0 || cap(items) > m.maxReused {
		return
	}
	clear(items)
	m.mu.Lock()
	m.free = items[:0]
	m.mu.Unlock()
}

// empty says that no step is due.
func (m *mailbox[E]) empty() bool { return !m.due.Load() }

// idle says that no step is due or under way.
func (m *mailbox[E]) idle() bool { return m.empty() && !m.working.Load() }

func (m *mailbox[E]) close() {
	m.mu.Lock()
	m.closed = true
	m.cond.Broadcast()
	m.mu.Unlock()
}

// run calls step whenever there is work, until the mailbox has been closed and emptied.
func (m *mailbox[E]) run(step func() (more bool)) {
	for {
		more := step()
		if more {
			continue
		}

		finished := m.wait()
		if finished {
			return
		}
	}
}

// wait blocks until there is work or the mailbox is closed. It returns true if it is closed and has no items.
func (m *mailbox[E]) wait() (finished bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.empty() && !m.closed {
		m.cond.Wait()
	}
	return m.closed && len(m.items) == 0
}
