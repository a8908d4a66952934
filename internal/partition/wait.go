package partition

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/partition/state"
)

// A fetch learns of changes without looking at its partitions:
//
//  1. It takes a partition's Watchers.Version, and then reads the partition.
//  2. It adds a Watch with that version. From then on the first change puts the Watch on its Waiter's list, which
//     Waiter.Changed returns. A change since step 1 does so at once.
//  3. If it wants to sleep, it tells Waiter.Await how many new bytes are of no use to it.
//
// A Watch may outlast its fetch, as those of a fetch session do. The first change removes it from the partition unless
// its Waiter is counting bytes, so an abandoned Watch does not slow down the partition's writes.
//
// Lock order: Watchers.mu, Waiter.mu.

// Change says how many more bytes of record batches a fetch can read, at most, after something has changed.
type Change struct {
	Bytes       int64 // below the high watermark
	StableBytes int64 // below the last stable offset
}

// unmeasured stands for a number of bytes that is not known. It is above any fetch.min.bytes.
const unmeasured = math.MaxInt32 + 1

// UrgentChange wakes every fetch that waits. It is for changes that bytes do not describe, such as a new leader.
var UrgentChange = Change{Bytes: unmeasured, StableBytes: unmeasured}

// Watchers has the watches of one partition. The zero value is empty. It is safe for concurrent use.
type Watchers struct {
	version atomic.Uint64 // It is written with mu held.

	mu          sync.Mutex
	first, last *Watch
}

// Watch connects a Waiter to a partition. One goroutine at a time may use it, and it must not be copied once it was added.
type Watch struct {
	// Key is for the caller, who finds it again in the result of Waiter.Changed.
	Key any

	list *Watchers // where it was added last, or nil

	// list.mu guards these fields.
	waiter     *Waiter
	prev, next *Watch
	linked     bool
	committed  bool // it counts Change.StableBytes

	changed bool // It is in waiter.changed. waiter.mu guards it.
}

// Waiter collects the watches whose partitions have changed, and wakes one goroutine.
type Waiter struct {
	c chan struct{}

	mu      sync.Mutex
	changed []*Watch
	// patience is how many more bytes may arrive before the waiter fires. It is negative while nobody waits.
	patience int64
}

// NewWaiter returns a waiter without watches.
func NewWaiter() *Waiter { return &Waiter{c: make(chan struct{}, 1), patience: -1} }

// C receives a value after the waiter has fired. Firings between two receives count as one.
func (w *Waiter) C() <-chan struct{} { return w.c }

func (w *Waiter) fire() {
	select {
	case w.c <- struct{}{}:
	default: // It has fired before, and that signal has not been received yet.
	}
}

// Await makes the waiter fire once its partitions together have more than patience new bytes, or after an UrgentChange.
// It fires at once if there are changes that Changed has not returned.
func (w *Waiter) Await(patience int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.changed) > 0 {
		w.patience = -1
		w.fire()
		return
	}
	w.patience = int64(max(patience, 0))
}

// Cancel ends a wait, and keeps the changes for the next call of Changed.
func (w *Waiter) Cancel() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.patience = -1
}

// Changed ends a wait, and returns the watches whose partitions have changed since the last call. They must be added
// again to report further changes.
func (w *Waiter) Changed() []*Watch {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.patience = -1
	select {
	case <-w.c:
	default:
	}

	changed := w.changed
	w.changed = nil
	for _, watch := range changed {
		watch.changed = false
	}
	return changed
}

// note records a change of so many bytes, and reports whether the waiter wants to count further ones.
func (w *Waiter) note(watch *Watch, bytes int64) (counting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if !watch.changed {
		watch.changed = true
		w.changed = append(w.changed, watch)
	}
	if w.patience < 0 {
		return false
	}

	w.patience -= bytes
	if w.patience < 0 {
		w.fire()
	}
	return w.patience >= 0
}

// Version returns a number that rises with each change.
func (l *Watchers) Version() uint64 { return l.version.Load() }

// Add makes a watch report the changes since a version to w, which must be the same in all calls for that watch. With
// committed it counts the bytes below the last stable offset. The watch may be in use already, also for another partition.
func (l *Watchers) Add(watch *Watch, w *Waiter, version uint64, committed bool) {
	if watch.list != l {
		watch.Stop()
		watch.list = l
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	watch.waiter = w
	watch.committed = committed
	if l.version.Load() != version {
		w.note(watch, unmeasured)
	} else if !watch.linked {
		l.link(watch)
	}
}

// Stop ends a watch, if it was added. Waiter.Changed may still return it once.
func (watch *Watch) Stop() {
	l := watch.list
	if l == nil {
		return
	}
	watch.list = nil

	l.mu.Lock()
	defer l.mu.Unlock()
	if watch.linked {
		l.unlink(watch)
	}
}

// Notify reports a change. It must be called after the change has become visible to fetches. So a fetch either sees the
// change, or has taken an earlier version.
func (l *Watchers) Notify(c Change) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.version.Add(1)
	for watch := l.first; watch != nil; {
		next := watch.next
		bytes := c.Bytes
		if watch.committed {
			bytes = c.StableBytes
		}

		counting := watch.waiter.note(watch, bytes)
		if !counting {
			l.unlink(watch)
		}
		watch = next
	}
}

// Len counts the watches.
func (l *Watchers) Len() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for watch := l.first; watch != nil; watch = watch.next {
		n++
	}
	return n
}

// link adds a watch at the end. mu is held.
func (l *Watchers) link(watch *Watch) {
	if l.last == nil {
		l.first = watch
	} else {
		l.last.next = watch
	}

	watch.prev = l.last
	watch.linked = true
	l.last = watch
}

// unlink removes a watch. mu is held.
func (l *Watchers) unlink(watch *Watch) {
	if watch.prev == nil {
		l.first = watch.next
	} else {
		watch.prev.next = watch.next
	}
	if watch.next == nil {
		l.last = watch.prev
	} else {
		watch.next.prev = watch.prev
	}

	watch.prev = nil
	watch.next = nil
	watch.linked = false
}

// Watchers returns the partition's watches. They are told of every change that can alter a leader's response to a fetch at
// the end of the log: of the offsets, the leadership and the replica's health, and of its closing. They are not told when
// a follower learns of another leader.
func (p *Partition) Watchers() *Watchers { return p.watchers }

// Readable returns the offset below which consumers may read: the last stable offset if committed is set, and otherwise
// the high watermark.
func (p *Partition) Readable(committed bool) int64 { return p.offsets.Readable(committed) }

// visibleOffsets are the offsets that a fetch reports, and the start of the last segment. A response has the records
// of one segment only, so it can't grow beyond that offset.
type visibleOffsets struct{ logStart, lastStable, highWatermark, lastSegment int64 }

func visibleOffsetsOf(o *state.Offsets, lastSegment int64) visibleOffsets {
	return visibleOffsets{o.LogStart(), o.LastStable(), o.HighWatermark(), lastSegment}
}

// changeBetween describes the effect of entries that have appended so many bytes.
func changeBetween(before, after visibleOffsets, appended int) Change {
	if after.logStart != before.logStart || after.lastSegment != before.lastSegment {
		return UrgentChange
	}

	c := Change{Bytes: int64(appended)}
	if appended == 0 && after.highWatermark != before.highWatermark {
		c.Bytes = unmeasured // The records were imported, or fetched from another replica.
	}

	switch {
	case after.lastStable == before.lastStable:
	case before.lastStable == before.highWatermark:
		c.StableBytes = c.Bytes
	default:
		c.StableBytes = unmeasured // The end of a transaction has released earlier records.
	}
	return c
}

// wakeReadable tells the fetches that entries have changed the offsets.
func (p *Partition) wakeReadable(c Change) {
	p.watchers.Notify(c)
	p.shares.wakeReadable()
}

// wakeAll wakes all fetches: the leadership or the readable range has changed.
func (p *Partition) wakeAll() {
	p.watchers.Notify(UrgentChange)
	p.shares.follow()
}
