package partition

import "sync"

// Waiter waits for a change in one or many partitions, for a long poll. It fires when a high
// watermark passes the offset that it was given, when a partition gains or loses the leadership
// here, or when a partition closes. The caller then looks at the partitions, and may wait again
// with the same Waiter. It must call Cancel in the end.
type Waiter struct {
	c chan struct{}

	mu      sync.Mutex
	entries map[*waitList]*waitNode
	nodes   []waitNode // allocated together, because most fetches wait for several partitions
}

// waitList is a ring of a partition's waiters.
type waitList struct {
	mu   sync.Mutex
	ring waitNode
}

// waitNode is a Waiter's entry in a waitList, whose mu guards it.
type waitNode struct {
	w          *Waiter
	offset     int64
	committed  bool // waits for the last stable offset
	prev, next *waitNode
}

// NewWaiter returns a waiter whose firing is read from C.
func NewWaiter() *Waiter { return &Waiter{c: make(chan struct{}, 1)} }

func (w *Waiter) fire() {
	select {
	case w.c <- struct{}{}:
	default: // it has fired before, and that signal has not been received yet
	}
}

// C receives a value after the waiter fired. Firings between two receives count as one.
func (w *Waiter) C() <-chan struct{} { return w.c }

// Wait lets w fire once when the high watermark passes offset, so that a record at offset can be
// read, when the leadership changes, or when the partition closes. With committed it is the last
// stable offset that must pass. If the record is there already, w fires at once. Waiting again for
// the same partition replaces the offset.
func (p *Partition) Wait(offset int64, committed bool, w *Waiter) {
	l := &p.waiters
	w.mu.Lock()
	if w.entries == nil {
		w.entries = make(map[*waitList]*waitNode)
	}
	n := w.entries[l]
	if n == nil {
		if len(w.nodes) == cap(w.nodes) {
			w.nodes = make([]waitNode, 0, 8)
		}
		w.nodes = append(w.nodes, waitNode{w: w})
		n = &w.nodes[len(w.nodes)-1]
		w.entries[l] = n
	}
	w.mu.Unlock()

	l.mu.Lock()
	// This is checked with the list locked: Apply publishes the high watermark first, and looks for
	// waiters after that.
	ready := p.Readable(committed) > offset || p.closed.Load()
	n.unlink()
	if !ready {
		n.offset, n.committed = offset, committed
		l.push(n)
	}
	l.mu.Unlock()
	if ready {
		w.fire()
	}
}

// Cancel ends w's wait for this partition.
func (p *Partition) Cancel(w *Waiter) {
	w.mu.Lock()
	n := w.entries[&p.waiters]
	delete(w.entries, &p.waiters)
	w.mu.Unlock()
	if n != nil {
		p.waiters.remove(n)
	}
}

// Cancel ends all waits. A firing under way may still arrive.
func (w *Waiter) Cancel() {
	w.mu.Lock()
	waitNodes := w.entries
	w.entries = nil
	w.mu.Unlock()
	for l, n := range waitNodes {
		l.remove(n)
	}
}

// init makes an empty ring.
func (l *waitList) init() { l.ring.prev, l.ring.next = &l.ring, &l.ring }

// push adds n at the end. mu is held.
func (l *waitList) push(n *waitNode) {
	n.prev, n.next = l.ring.prev, &l.ring
	n.prev.next, l.ring.prev = n, n
}

func (l *waitList) remove(n *waitNode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.unlink()
}

func (n *waitNode) unlink() {
	if n.next != nil {
		n.prev.next, n.next.prev = n.next, n.prev
		n.prev, n.next = nil, nil
	}
}

// wake fires the waiters that are due, and takes them off the list.
func (l *waitList) wake(due func(n *waitNode) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := l.ring.next; n != &l.ring; {
		next := n.next
		if due(n) {
			n.unlink()
			n.w.fire()
		}
		n = next
	}
}

// Readable returns the offset below which consumers may read: the last stable offset if committed is set, and otherwise
// the high watermark.
func (p *Partition) Readable(committed bool) int64 {
	if committed {
		return p.stable.Load()
	}
	return p.hw.Load()
}

// wakeReadable fires the waiters for records that can be read now.
func (p *Partition) wakeReadable() {
	stable, hw := p.stable.Load(), p.hw.Load()
	p.waiters.wake(func(n *waitNode) bool { return n.committed && n.offset < stable || !n.committed && n.offset < hw })
	p.shares.wakeReadable()
}

// wakeAll fires all waiters: the leadership or the readable range has changed.
func (p *Partition) wakeAll() {
	p.waiters.wake(func(*waitNode) bool { return true })
	p.shares.follow()
}
