package partition

import (
	"sync"
	"sync/atomic"
)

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
	ring waitNode // the sentinel: ring.next is the first waiter, and ring.prev the last
}

// waitNode is a Waiter's entry in a waitList, whose mu guards it.
type waitNode struct {
	waiter     *Waiter
	offset     int64
	committed  bool      // waits for the last stable offset
	prev, next *waitNode // both nil unless the node is in the ring

	fired atomic.Bool // It is read without the lock.
}

// waitNodesAtOnce is how many nodes a Waiter allocates together.
const waitNodesAtOnce = 8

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
//
// fired becomes true before w fires for this partition, and stays so until the next Wait for it.
func (p *Partition) Wait(offset int64, committed bool, w *Waiter) (fired *atomic.Bool) {
	l := &p.waiters
	n := w.nodeFor(l)

	// No wake-up is lost, because Apply publishes the offsets before it locks the list. So either the check below sees
	// the new offsets, or Apply sees the node.
	l.mu.Lock()
	ready := p.Readable(committed) > offset || p.closed.Load()
	n.unlink()
	n.fired.Store(ready)
	if !ready {
		n.offset = offset
		n.committed = committed
		l.push(n)
	}
	l.mu.Unlock()

	if ready {
		w.fire()
	}
	return &n.fired
}

// nodeFor returns the waiter's node for a list, and makes one if there is none.
func (w *Waiter) nodeFor(l *waitList) *waitNode {
	w.mu.Lock()
	defer w.mu.Unlock()

	if n := w.entries[l]; n != nil {
		return n
	}
	if w.entries == nil {
		w.entries = make(map[*waitList]*waitNode)
	}

	if len(w.nodes) == cap(w.nodes) { // The lists point into the full array, so append must not copy it.
		w.nodes = make([]waitNode, 0, waitNodesAtOnce)
	}
	w.nodes = append(w.nodes, waitNode{waiter: w})
	n := &w.nodes[len(w.nodes)-1]
	w.entries[l] = n
	return n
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
func (l *waitList) init() {
	l.ring.prev = &l.ring
	l.ring.next = &l.ring
}

// push adds n at the end. mu is held.
func (l *waitList) push(n *waitNode) {
	last := l.ring.prev
	n.prev = last
	n.next = &l.ring
	last.next = n
	l.ring.prev = n
}

func (l *waitList) remove(n *waitNode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.unlink()
}

// unlink takes n out of its ring, if it is in one. waitList.mu is held.
func (n *waitNode) unlink() {
	if n.next == nil {
		return
	}
	n.prev.next = n.next
	n.next.prev = n.prev
	n.prev = nil
	n.next = nil
}

// wake fires the waiters that are due, and takes them off the list.
func (l *waitList) wake(due func(n *waitNode) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := l.ring.next; n != &l.ring; {
		next := n.next
		if due(n) {
			n.unlink()
			n.fired.Store(true)
			n.waiter.fire()
		}
		n = next
	}
}

// Readable returns the offset below which consumers may read: the last stable offset if committed is set, and otherwise
// the high watermark.
func (p *Partition) Readable(committed bool) int64 {
	if committed {
		return p.lastStable.Load()
	}
	return p.highWatermark.Load()
}

// wakeReadable fires the waiters for records that can be read now.
func (p *Partition) wakeReadable() {
	stable := p.lastStable.Load()
	hw := p.highWatermark.Load()
	p.waiters.wake(func(n *waitNode) bool {
		if n.committed {
			return n.offset < stable
		}
		return n.offset < hw
	})
	p.shares.wakeReadable()
}

// wakeAll fires all waiters: the leadership or the readable range has changed.
func (p *Partition) wakeAll() {
	p.waiters.wake(func(*waitNode) bool { return true })
	p.shares.follow()
}
