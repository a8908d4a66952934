package transport

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
)

// outboxConfig has the limits of an outbox.
type outboxConfig struct {
	MaxBytes   int // largest size of the queue while connected
	DownBytes  int // largest size of the queue while not connected
	FrameBytes int // size from which a frame takes no further message
	FrameCount int // largest number of messages in a frame
	// TrackInFlight makes Break also report the replicas to which something was sent recently.
	// Messages in the buffers of the socket and of gRPC are lost without an error.
	TrackInFlight bool
	Clock         clock.Clock
	// Dropped is called by Step only. See Handler.HandleDropped.
	Dropped func(group, to uint64, snapshot bool)
}

// Sink sends messages as one frame. It may block. It must not keep the slice.
type Sink func([]Envelope) error

// outbox is the queue of messages to one peer on one stream. Push may be called from any goroutine.
// Step reports dropped messages and sends one frame. It is called by one goroutine only.
//
// Dropped messages are reported once for each burst, Raft group and replica. A dropped MsgSnap is
// always reported, because its follower makes no progress until raft knows of the loss. A burst
// ends when a stream opens, or when a message for that replica is accepted while a stream is open.
type outbox struct {
	cfg outboxConfig

	mu    sync.Mutex
	wake  sync.Cond
	queue ring
	sink  Sink
	gen   uint64 // changes with sink, so that the error of an earlier sink does not break the present one
	stop  bool   // set by Close
	probe bool   // set by Probe

	burst   map[dropKey]struct{} // the replicas whose current burst is already reported, or queued in reports
	reports []dropReport
	pending map[dropKey]int // index into reports

	// sent has the replicas to which messages were sent since rotated, sentBefore those of the
	// interval before. The value is true if a MsgSnap was among them.
	sent, sentBefore map[dropKey]bool
	rotated          time.Time

	dropped uint64 // messages since the outbox was created; for tests

	batch []Envelope // used by Step only
}

type dropKey struct{ group, to uint64 }

type dropReport struct {
	dropKey
	snapshot bool
}

// inFlightFor is how long a sent message can stay undelivered. By then outboxStream.probe has
// noticed a peer that does not answer, even if the message was behind a frame of the largest size.
const inFlightFor = 90 * time.Second

// newOutbox returns an empty outbox with no stream.
func newOutbox(cfg outboxConfig) *outbox {
	defaults.Set(&cfg.FrameCount, 4096)
	o := &outbox{cfg: cfg, burst: map[dropKey]struct{}{}, pending: map[dropKey]int{}, rotated: cfg.Clock.Now()}
	o.wake.L = &o.mu
	if cfg.TrackInFlight {
		o.sent, o.sentBefore = map[dropKey]bool{}, map[dropKey]bool{}
	}
	return o
}

// Push queues a message. If the queue is full or closed, it drops the message and returns false. It
// never blocks.
func (o *outbox) Push(env Envelope) bool {
	size := env.size()
	o.mu.Lock()
	queued := o.pushLocked(&env, size)
	ready := o.readyLocked()
	o.mu.Unlock()

	// Waking the sender may take a system call, for which the other shards must not wait.
	if ready {
		o.wake.Signal()
	}
	return queued
}

func (o *outbox) pushLocked(env *Envelope, size int) (queued bool) {
	limit := o.cfg.MaxBytes
	if o.sink == nil {
		limit = min(limit, o.cfg.DownBytes)
	}

	// An empty queue takes a message of any size. Otherwise a large one could never be sent.
	if o.stop || (o.queue.bytes+size > limit && o.queue.n > 0) {
		o.dropLocked(env)
		return false
	}

	o.queue.push(*env, size)
	if o.sink != nil && len(o.burst) > 0 {
		delete(o.burst, dropKey{env.Group, env.To})
	}
	return true
}

// Refuse reports a message as dropped without queueing it.
func (o *outbox) Refuse(env Envelope) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropLocked(&env)
	o.wake.Signal()
}

// Attach gives the outbox a stream. The messages in the queue are sent on it first.
func (o *outbox) Attach(sink Sink) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sink = sink
	o.gen++
	o.probe = false
	clear(o.burst)
	o.wake.Signal()
}

// Probe makes the next frame an empty one, which the peer answers.
func (o *outbox) Probe() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.probe = true
	o.wake.Signal()
}

// Break tells the outbox that the stream has ended, or could not be opened. All messages in the
// queue are dropped, and the next Step reports them.
func (o *outbox) Break() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.breakLocked()
	o.wake.Signal()
}

func (o *outbox) breakLocked() {
	o.sink = nil
	o.gen++
	for o.queue.n > 0 {
		env, _ := o.queue.pop()
		o.dropLocked(&env)
	}
	if !o.cfg.TrackInFlight {
		return
	}
	first := len(o.reports)
	for _, m := range []map[dropKey]bool{o.sent, o.sentBefore} {
		for key, snapshot := range m {
			o.reportLocked(key, snapshot)
		}
		clear(m)
	}
	// The reports must not depend on the order of a map, so that tests repeat exactly.
	slices.SortFunc(o.reports[first:], func(a, b dropReport) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.to, b.to))
	})
	for i := first; i < len(o.reports); i++ {
		o.pending[o.reports[i].dropKey] = i
	}
}

func (o *outbox) dropLocked(env *Envelope) {
	o.dropped++
	o.reportLocked(dropKey{env.Group, env.To}, env.isSnapshot())
}

func (o *outbox) reportLocked(key dropKey, snapshot bool) {
	if key.group == 0 { // A message between nodes has no Raft group that must know.
		return
	}
	if i, ok := o.pending[key]; ok {
		o.reports[i].snapshot = o.reports[i].snapshot || snapshot
		return
	}
	if _, ok := o.burst[key]; ok && !snapshot {
		return
	}
	o.burst[key] = struct{}{}
	o.pending[key] = len(o.reports)
	o.reports = append(o.reports, dropReport{key, snapshot})
}

// Step reports dropped messages, then sends at most one frame. It returns whether there is more to
// do.
func (o *outbox) Step() (more bool) {
	o.mu.Lock()
	reports := o.reports
	o.reports = nil
	clear(o.pending)
	sink, gen := o.sink, o.gen
	switch {
	case sink == nil:
	case o.probe:
		o.probe = false
	case o.queue.n > 0:
		o.takeLocked()
	default:
		sink = nil
	}
	o.mu.Unlock()

	for _, r := range reports {
		o.cfg.Dropped(r.group, r.to, r.snapshot)
	}
	if sink == nil {
		return false
	}
	err := sink(o.batch)

	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		for i := range o.batch {
			o.dropLocked(&o.batch[i])
		}
		if o.gen == gen {
			o.breakLocked()
		}
	}
	clear(o.batch)
	o.batch = o.batch[:0]
	return o.readyLocked()
}

// takeLocked moves the messages for one frame from the queue to o.batch.
func (o *outbox) takeLocked() {
	if o.cfg.TrackInFlight {
		if now := o.cfg.Clock.Now(); now.Sub(o.rotated) >= inFlightFor {
			o.sent, o.sentBefore = o.sentBefore, o.sent
			clear(o.sent)
			o.rotated = now
		}
	}
	bytes := 0
	for o.queue.n > 0 && len(o.batch) < o.cfg.FrameCount {
		size := o.queue.headSize()
		if len(o.batch) > 0 && bytes+size > o.cfg.FrameBytes {
			break
		}
		env, _ := o.queue.pop()
		bytes += size
		if o.cfg.TrackInFlight && env.Group != 0 {
			key := dropKey{env.Group, env.To}
			if snapshot, ok := o.sent[key]; !ok || (!snapshot && env.isSnapshot()) {
				o.sent[key] = env.isSnapshot()
			}
		}
		o.batch = append(o.batch, env)
	}
}

func (o *outbox) readyLocked() bool {
	return len(o.reports) > 0 || (o.sink != nil && (o.probe || o.queue.n > 0))
}

// Wait blocks until Step has something to do. It returns false once the outbox is closed and
// everything is reported.
func (o *outbox) Wait() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.readyLocked() {
		if o.stop {
			return false
		}
		o.wake.Wait()
	}
	return true
}

// Close drops the messages in the queue, and all that are pushed afterwards.
func (o *outbox) Close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stop = true
	o.breakLocked()
	o.wake.Broadcast()
}

// ring is a circular queue of envelopes and their sizes. It grows as needed.
type ring struct {
	items   []queued
	head, n int
	bytes   int
}

type queued struct {
	env  Envelope
	size int
}

func (r *ring) push(env Envelope, size int) {
	if r.n == len(r.items) {
		items := make([]queued, max(16, 2*len(r.items)))
		k := copy(items, r.items[r.head:])
		copy(items[k:], r.items[:r.head])
		r.items, r.head = items, 0
	}
	r.items[(r.head+r.n)%len(r.items)] = queued{env, size}
	r.n++
	r.bytes += size
}

func (r *ring) headSize() int { return r.items[r.head].size }

func (r *ring) pop() (Envelope, int) {
	q := r.items[r.head]
	r.items[r.head] = queued{}
	r.head = (r.head + 1) % len(r.items)
	r.n--
	r.bytes -= q.size
	if r.n == 0 && len(r.items) > 1024 { // Free the memory that a burst needed.
		r.items, r.head = nil, 0
	}
	return q.env, q.size
}
