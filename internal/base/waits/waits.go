// Package waits finds out which shared limits make clients wait, and which client holds them.
//
// A limit reports each wait to its Queue, and each connection counts what it holds in its Holder. A request that does
// not wait costs one atomic addition for each limit that it takes or releases. The holders are compared only when a
// wait has become long, and at most once a second for each limit.
//
// All methods do nothing on a nil Monitor, Queue, Wait or Holder, so tests and the simulator need none.
package waits

import (
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

const (
	// Long is the duration from which a wait is reported.
	Long = time.Second
	// Remembered is how long a limit is still reported after its last long wait or rejection.
	Remembered = 5 * time.Minute
)

// Monitor watches the limits of one node. It is safe for concurrent use.
type Monitor struct {
	clk    clock.Clock
	queues [Count]Queue

	mu      sync.Mutex // may be taken while Queue.mu is held
	holders map[*Holder]struct{}
}

// NewMonitor returns a Monitor that measures waits with clk.
func NewMonitor(clk clock.Clock) *Monitor {
	m := &Monitor{clk: clk, holders: map[*Holder]struct{}{}}
	for limit := range Count {
		m.queues[limit] = Queue{monitor: m, limit: limit, long: map[*Wait]struct{}{}}
	}
	return m
}

// Queue returns the place to which a limit reports its waits.
func (m *Monitor) Queue(limit Limit) *Queue {
	if m == nil {
		return nil
	}
	return &m.queues[limit]
}

// Queue records the long waits for one limit.
type Queue struct {
	monitor *Monitor
	limit   Limit

	mu       sync.Mutex
	long     map[*Wait]struct{} // the waits that are long and have not ended
	address  string             // the last one of RejectAddress, or empty
	totals   Counts
	episode  Episode
	last     time.Time // when a long wait last began or ended, or a request was rejected
	compared time.Time // when the holders were last compared
}

// Counts has the number of long waits, and of the requests that were rejected instead of waiting.
type Counts struct{ Waits, Rejections int64 }

// Episode describes a period in which a limit was never without a long wait or a rejection for Remembered.
type Episode struct {
	Counts
	Longest time.Duration
	// Largest is the largest holder when the limit was last found full.
	Largest Share
}

// Status is the state of a Queue.
type Status struct {
	// Totals counts from the start of the node.
	Totals Counts
	// Waiting is the number of long waits that have not ended.
	Waiting int
	// Recent is the zero value if the last episode is over.
	Recent Episode
}

// Wait is one request's wait for a limit.
type Wait struct {
	queue *Queue
	began time.Time
	timer clock.Timer
	ended bool // guarded by queue.mu
}

// Begin notes that a request has found the limit full. The caller must call End, whether or not it gets its turn.
func (q *Queue) Begin() *Wait {
	if q == nil {
		return nil
	}

	w := &Wait{queue: q, began: q.monitor.clk.Now()}
	w.timer = q.monitor.clk.AfterFunc(Long, w.becomeLong)
	return w
}

func (w *Wait) becomeLong() {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.ended {
		return
	}

	q.noteFullLocked()
	q.long[w] = struct{}{}
	q.totals.Waits++
	q.episode.Waits++
}

// End notes that the wait is over.
func (w *Wait) End() {
	if w == nil {
		return
	}
	stillShort := w.timer.Stop()
	if stillShort {
		return
	}

	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	w.ended = true
	if _, counted := q.long[w]; counted {
		delete(q.long, w)
		q.last = q.monitor.clk.Now()
		q.episode.Longest = max(q.episode.Longest, q.last.Sub(w.began))
	}
}

// Reject notes that the limit has turned a request away. Its client then waits by retrying, for a time that the node
// can't measure.
func (q *Queue) Reject() {
	if q == nil {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.rejectLocked()
}

// RejectAddress is Reject for the limit on the connections of one IP address. Only the clients there hold it.
func (q *Queue) RejectAddress(address string) {
	if q == nil {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.address = address
	q.rejectLocked()
}

func (q *Queue) rejectLocked() {
	q.noteFullLocked()
	q.totals.Rejections++
	q.episode.Rejections++
}

// noteFullLocked starts or prolongs an episode, and finds its largest holder.
func (q *Queue) noteFullLocked() {
	now := q.monitor.clk.Now()
	if q.isOverLocked(now) {
		q.episode = Episode{}
	}
	q.last = now

	if now.Sub(q.compared) < Long {
		return
	}
	q.compared = now
	if largest := q.monitor.largestHolder(q.limit, q.address); largest.Holders > 0 {
		q.episode.Largest = largest
	}
}

func (q *Queue) isOverLocked(now time.Time) bool {
	return len(q.long) == 0 && now.Sub(q.last) > Remembered
}

// Status returns the state of the queue.
func (q *Queue) Status() Status {
	if q == nil {
		return Status{}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.monitor.clk.Now()
	status := Status{Totals: q.totals, Waiting: len(q.long)}
	if q.isOverLocked(now) {
		return status
	}

	status.Recent = q.episode
	for w := range q.long {
		status.Recent.Longest = max(status.Recent.Longest, now.Sub(w.began))
	}
	return status
}
