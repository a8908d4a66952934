// Package iosched is a node's I/O scheduler. It guarantees that background I/O delays a commit by little more than one
// operation, and never starves.
//
// A disk serves its queue in order, so the scheduler keeps that queue short, as Seastar's I/O scheduler and Linux's Kyber
// do. Commits and reads from the page cache never wait here. All other work is cut into pieces:
//
//   - A window limits the bytes of the pieces in flight, and adapts to their latency (window.go).
//   - Waiting classes take turns in proportion to their weights (class.go).
//   - A disk divides its throughput in proportion to the bytes in flight. So the window grows by the size of recent
//     commits, which slows a bulk load down in favour of the work that must keep up with it.
//   - A caller that needs a lock which waiting work may hold gives that work a commit's priority (Owner.Boost).
//
// A transfer is a read or a writeback of one piece. Syncs and deletions queue too, but their latencies are not measured.
//
// Everything is safe for concurrent use. A nil Scheduler or Owner runs all I/O at once, as the simulator needs.
package iosched

import (
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/waits"
)

const (
	// minCost is the fewest bytes that an operation counts for in the window.
	minCost = 32 << 10
	// commitMemory is how long the size of the commits still counts after the last one.
	commitMemory = time.Second
	// minDiskLatency is the time below which a transfer can't have reached a disk.
	minDiskLatency = 50 * time.Microsecond
	// averageOver is the weight of a moving average: each sample moves it by 1/averageOver of their difference.
	averageOver = 8
)

// Stats counts the work of one class since the start.
type Stats struct {
	Bytes      int64
	Operations int64
	Waited     time.Duration // in the queue
}

// Scheduler schedules the I/O of one node. The zero value is ready for use.
type Scheduler struct {
	// ColdReadWaits records how long clients' reads queue. It may be nil, and must be set before the first use.
	ColdReadWaits *waits.Queue

	mu        sync.Mutex
	window    window
	inFlight  int64 // the cost of all background operations that run
	transfers int   // how many of them are transfers

	// Classes are served by start-time fair queueing. A class's tag advances by the cost of its operations, divided by
	// its weight, and the lowest tag goes first.
	waiting [Classes][]*operation // a goroutine waits for each
	tags    [Classes]int64
	lastTag int64 // of the operation that began last

	commitBytes int64 // a moving average of the commits' sizes
	committedAt time.Time

	stats [Classes]Stats
	ranAt [Classes]time.Time // when each class last began an operation
}

// operation is a request for the disk.
type operation struct {
	owner    *Owner
	class    Class
	bytes    int64 // a transfer may be granted fewer than it has asked for
	transfer bool  // it may be cut into pieces, and its latency is measured
	streams  bool  // it is a read with the kernel's read-ahead

	queuedAt time.Time
	granted  chan struct{} // closed when the operation may run
	began    time.Time
	probe    bool // it is a transfer that measures the latency of a lone operation
}

func (op *operation) cost() int64 { return max(op.bytes, minCost) }

// Stats returns the counters of all classes.
func (s *Scheduler) Stats() (all [Classes]Stats) {
	if s == nil {
		return all
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// Committed records a group commit of the write-ahead log. catchUp is how many of its bytes belong to a catch-up.
func (s *Scheduler) Committed(c Stats, catchUp int64) {
	if s == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.count(Commit, Stats{Bytes: c.Bytes - catchUp, Operations: c.Operations, Waited: c.Waited})
	s.count(CatchUp, Stats{Bytes: catchUp})

	s.commitBytes += (c.Bytes - s.commitBytes) / averageOver
	s.committedAt = time.Now()
}

// Idle reports whether no background operation is running.
func (s *Scheduler) Idle() bool {
	if s == nil {
		return true
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inFlight == 0
}

// Active reports whether a class has begun an operation within the last second.
func (s *Scheduler) Active(class Class) bool {
	if s == nil {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.ranAt[class]) < time.Second
}

func (s *Scheduler) count(class Class, c Stats) {
	s.stats[class].Bytes += c.Bytes
	s.stats[class].Operations += c.Operations
	s.stats[class].Waited += c.Waited
}

// begin waits until op may run.
func (s *Scheduler) begin(op *operation) {
	s.mu.Lock()
	op.queuedAt = time.Now()
	op.granted = make(chan struct{})

	if op.class == Commit || op.owner.boosts > 0 {
		s.grant(op, op.queuedAt)
	} else {
		s.waiting[op.class] = append(s.waiting[op.class], op)
		s.dispatch(op.queuedAt)
	}
	s.mu.Unlock()

	if op.class == ColdRead {
		defer s.ColdReadWaits.Begin().End()
	}
	<-op.granted
	op.began = time.Now()
}

// end takes op out of the window.
func (s *Scheduler) end(op *operation) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	s.inFlight -= op.cost()
	if op.transfer {
		s.transfers--
	}

	reachedDisk := op.transfer && now.Sub(op.began) >= minDiskLatency
	switch {
	case op.streams:
		s.window.observeStream(op.began, now, op.bytes)
	case !reachedDisk:
		// Its latency says nothing about the disk's queue.
	case op.probe:
		s.window.observeProbe(op.began, now)
	case len(s.window.probes) > 0: // Without a probe there is no latency to compare with.
		s.window.observe(op.began, now)
	}

	s.dispatch(now)
}

// dispatch grants waiting operations until the window is full. mu is held, as for all methods below.
func (s *Scheduler) dispatch(now time.Time) {
	for op := s.next(); op != nil; op = s.next() {
		if !s.fits(op, now) {
			s.window.full = true
			return
		}

		s.waiting[op.class] = slices.Delete(s.waiting[op.class], 0, 1)
		s.grant(op, now)

		// A class that was idle continues from the current tag, so it gets no credit for the time in which it was idle.
		s.lastTag = max(s.tags[op.class], s.lastTag)
		s.tags[op.class] = s.lastTag + op.cost()/op.class.weight()
	}
}

// next returns the waiting operation whose turn it is, or nil.
func (s *Scheduler) next() (first *operation) {
	for class, queue := range s.waiting {
		if len(queue) > 0 && (first == nil || s.tags[class] < s.tags[first.class]) {
			first = queue[0]
		}
	}
	return first
}

// limit returns the bytes in flight up to which operations of a class begin.
func (s *Scheduler) limit(class Class, now time.Time) int64 {
	if now.Sub(s.committedAt) > commitMemory {
		return s.window.limit()
	}

	// While commits run, a class may have as many bytes in flight as a commit, scaled by the ratio of their weights.
	share := s.commitBytes * class.weight() / commitWeight
	return max(s.window.limit(), share)
}

// piece returns how many bytes of op may run at a time.
func (s *Scheduler) piece(op *operation, now time.Time) int64 {
	switch {
	case !op.transfer:
		return op.bytes
	case s.window.probeDue(now):
		return min(op.bytes, minPiece)
	}
	return min(op.bytes, pieceFor(s.limit(op.class, now)))
}

// fits reports whether op may begin now. As a rule, the window must have room for three quarters of its next piece.
func (s *Scheduler) fits(op *operation, now time.Time) bool {
	if s.inFlight == 0 {
		return true
	}
	if op.streams && s.inFlight < streamWindow {
		return true
	}

	// A probe must be the only transfer, so it waits for the others to end.
	if op.transfer && s.transfers > 0 && s.window.probeDue(now) {
		return false
	}

	cost := max(s.piece(op, now), minCost)
	return s.inFlight+cost*3/4 <= s.limit(op.class, now)
}

// grant lets op run.
func (s *Scheduler) grant(op *operation, now time.Time) {
	if piece := s.piece(op, now); piece < op.bytes {
		op.bytes = piece
		if piece < maxPiece { // A larger window would have allowed a larger piece.
			s.window.full = true
		}
	}
	if op.transfer {
		op.probe = s.window.probeDue(now)
		s.transfers++
	}

	s.inFlight += op.cost()
	s.ranAt[op.class] = now
	s.count(op.class, Stats{Bytes: op.bytes, Operations: 1, Waited: now.Sub(op.queuedAt)})
	close(op.granted)
}

// expedite grants all waiting operations of an owner.
func (s *Scheduler) expedite(o *Owner, now time.Time) {
	for class, queue := range s.waiting {
		for _, op := range queue {
			if op.owner == o {
				s.grant(op, now)
			}
		}
		s.waiting[class] = slices.DeleteFunc(queue, func(op *operation) bool { return op.owner == o })
	}
}
