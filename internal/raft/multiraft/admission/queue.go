// Package admission bounds the entries that the leaders of a shard have in flight, so that a bulk load does not delay
// other topics.
//
// Once an entry is proposed, it passes through queues that all Raft groups share: the connections to the peers, the
// write-ahead logs and the appliers. These are first in, first out. So the backlog must wait before it is proposed, in
// the queue of its own partition, where it also grows into fewer and larger entries. When that queue is full, the node
// stops reading the client's socket.
//
// A window limits the bytes in flight, and adapts to the queueing delay (window.go). While it is full, topics share it
// equally, small entries go first, and the partitions of a topic take turns. Nothing is ever rejected.
//
// The package does no I/O, reads no clock, and is not safe for concurrent use.
package admission

import (
	"container/heap"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/probe"
)

var probeFull = probe.New("proposals waited for admission")

const (
	// entryCost is added to the size of each entry, for the work that does not depend on the size.
	entryCost = 8 << 10
	// leastShare is how much a topic may have in flight without waiting, however many topics are active.
	leastShare = 16 << 10
	// bulkBytes is how much a topic has in flight before it counts as a bulk load.
	bulkBytes = 64 << 10
	// stuckAfter is the age at which an entry leaves the window. Its partition may lack a majority, and must not keep the
	// others waiting.
	stuckAfter = 300 * time.Millisecond
	// mostPatience bounds how far the latency of earlier entries raises that age.
	mostPatience = 2 * time.Second
)

// stuckAge returns the age at which an entry counts as stuck, given the backlog of the logs and the least latency of the
// last round. Each shard admits at least one entry, so many shards on a slow link can make every entry take longer than
// stuckAfter. If these all left their windows, nothing would limit the load.
func stuckAge(backlog, latency time.Duration) time.Duration {
	return max(stuckAfter+3*backlog, min(2*latency, mostPatience))
}

// Queue decides which partition proposes next. The zero value is ready for use.
type Queue[T any] struct {
	window   window
	inFlight int64                // the cost of all entries in the window
	bulk     int64                // the part of inFlight that is due to bulk loads
	topics   map[string]*topic[T] // those with an active flow
	waiting  turns[T]             // those with a waiting flow
	active   []*Flow[T]           // those that wait, have entries in flight, or had some since the last Tick
}

type topic[T any] struct {
	inFlight int64
	flows    int
	waiting  []*Flow[T]
	place    // valid while a flow waits
}

// Flow is the state of one partition's leader. Set Owner and Topic before use.
type Flow[T any] struct {
	Owner T
	Topic string

	topic   *topic[T] // nil unless the flow is active
	size    int64     // of its next entry
	waits   bool
	hasTurn bool
	entries []entry // in flight, oldest first
}

type entry struct {
	cost     int64 // 0 once the entry is stuck
	proposed time.Time
	bulk     bool // its latency resizes the window
}

// Waits says whether the flow waits for its turn.
func (f *Flow[T]) Waits() bool { return f.waits }

// LimitWindow lowers the largest size of the window, in bytes. 0 keeps the default.
func (q *Queue[T]) LimitWindow(most int64) { q.window.most = most }

// Admit says whether a flow may propose an entry of size bytes now. If not, the flow waits until Serve gives it a turn.
// The caller asks again when the entry grows.
func (q *Queue[T]) Admit(f *Flow[T], size int64) bool {
	q.activate(f)
	f.size = size
	t := f.topic
	share := max(q.window.limit()/int64(len(q.topics)), leastShare)
	switch {
	case f.waits:
		q.waiting.update(t)
		return false
	case f.hasTurn:
		return true
	case len(t.waiting) == 0 && t.inFlight+size+entryCost <= share:
		return true
	}
	t.waiting = append(t.waiting, f)
	if len(t.waiting) == 1 {
		heap.Push(&q.waiting, t)
	}
	f.waits = true
	return false
}

// HasWaiting says whether a flow waits for its turn.
func (q *Queue[T]) HasWaiting() bool { return q.waiting.Len() > 0 }

// Serve calls propose for waiting flows, in turn, until the window is full. During that call the flow is admitted once.
func (q *Queue[T]) Serve(propose func(T)) {
	for q.HasWaiting() {
		if q.full() {
			probeFull.Reached()
			q.window.full = true
			return
		}
		f := q.next()
		f.hasTurn = true
		propose(f.Owner)
		f.hasTurn = false
	}
}

// full says whether waiting flows must go on waiting. Half of the window is reserved for bulk loads, because quiet
// topics do not wait, and enough of them would keep it full forever.
func (q *Queue[T]) full() bool {
	limit := q.window.limit()
	return q.inFlight >= limit && 2*q.bulk >= limit
}

// next removes and returns the first waiting flow of the topic that has the lowest rank.
func (q *Queue[T]) next() *Flow[T] {
	t := q.waiting.take()
	f := t.waiting[0]
	t.waiting[0] = nil
	t.waiting = t.waiting[1:]
	if len(t.waiting) > 0 {
		heap.Push(&q.waiting, t)
	}
	f.waits = false
	return f
}

// Proposed records an entry of size bytes. The caller may also propose entries that were not admitted.
func (q *Queue[T]) Proposed(f *Flow[T], size int64, now time.Time) {
	q.activate(f)
	e := entry{cost: size + entryCost, proposed: now, bulk: f.hasTurn || f.topic.inFlight+size > bulkBytes}
	f.hasTurn = false
	f.entries = append(f.entries, e)
	q.charge(f, e.cost, e.bulk)
}

// Applied records that at most the newest remaining entries of a flow are still in flight.
func (q *Queue[T]) Applied(f *Flow[T], remaining int, now time.Time) {
	done := max(len(f.entries)-remaining, 0)
	for _, e := range f.entries[:done] {
		q.charge(f, -e.cost, e.bulk)
		if e.bulk {
			q.window.observe(e.proposed, now)
		}
	}
	f.entries = slices.Delete(f.entries, 0, done)
}

// Abandon forgets the entries of a flow whose replica no longer leads. A waiting flow still gets its turn.
func (q *Queue[T]) Abandon(f *Flow[T]) {
	q.release(f)
	f.entries = nil
}

// AllowBacklog sets how long entries wait for their turns in the write-ahead logs. That wait does not count as
// queueing delay, because small entries pass.
func (q *Queue[T]) AllowBacklog(wait time.Duration) { q.window.backlog = wait }

// Tick takes stuck entries out of the window, and forgets idle flows and topics. base is the part of an entry's
// latency that is not queueing delay.
func (q *Queue[T]) Tick(now time.Time, base time.Duration) {
	q.window.base = base
	q.active = slices.DeleteFunc(q.active, func(f *Flow[T]) bool {
		if len(f.entries) > 0 && now.Sub(f.entries[0].proposed) >= stuckAge(q.window.backlog, q.window.lastLeast) {
			q.release(f)
		}
		if f.waits || len(f.entries) > 0 {
			return false
		}
		f.topic.flows--
		if f.topic.flows == 0 {
			delete(q.topics, f.Topic)
		}
		f.topic = nil
		return true
	})
}

func (q *Queue[T]) activate(f *Flow[T]) {
	if f.topic != nil {
		return
	}
	if q.topics == nil {
		q.topics = map[string]*topic[T]{}
	}
	if q.topics[f.Topic] == nil {
		q.topics[f.Topic] = &topic[T]{}
	}
	f.topic = q.topics[f.Topic]
	f.topic.flows++
	q.active = append(q.active, f)
}

func (q *Queue[T]) charge(f *Flow[T], cost int64, bulk bool) {
	q.inFlight += cost
	if bulk {
		q.bulk += cost
	}
	f.topic.inFlight += cost
	q.waiting.update(f.topic)
}

// release takes all entries of a flow out of the window.
func (q *Queue[T]) release(f *Flow[T]) {
	for i := range f.entries {
		q.charge(f, -f.entries[i].cost, f.entries[i].bulk)
		f.entries[i].cost = 0
	}
}
