package transport

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// forwardClient is the requesting side of the forward stream to one peer. Requests are sent in the
// order in which they were pushed. Answers arrive in any order and name their request by id.
//
// A request that fails without an answer is reported by report, on one goroutine and in the order
// in which the requests were pushed. This is not the goroutine that sends, because sending blocks
// while the peer takes nothing.
type forwardClient struct {
	cfg  *Config
	node int32
	// before is closed when every request to the previous peer with this id has ended. nil if there
	// was none.
	before <-chan struct{}

	mu     sync.Mutex
	cond   sync.Cond
	tried  bool // the first attempt to connect has ended
	stream grpc.ClientStream
	gen    uint64 // incremented whenever stream changes, so that errors of an old stream are ignored
	nextID uint64

	bytes     int                        // of the requests in queue and written
	queue     []*forwardRequest          // not sent yet
	written   []*forwardRequest          // sent, in order; an answered one stays until all before it are answered
	waiting   map[uint64]*forwardRequest // sent and not answered yet, by id
	failed    []forwardFailure           // not reported yet
	reporting bool                       // report is calling the callers of failed requests
	hasFailed sync.Cond                  // signaled when failed grows and when the client is closed
	closed    bool

	// The rest is used by step only.
	w     frameWriter
	batch []forwardItem
}

type forwardRequest struct {
	id       uint64
	method   uint16
	body     []byte
	size     int
	deadline time.Time
	done     func([]byte, error)
	ended    bool
}

type forwardFailure struct {
	done func([]byte, error)
	err  error
}

var errBehind = errors.New("an earlier request was not sent")

// maxForwards limits the requests to one peer that are not answered yet.
const maxForwards = 64 << 10

func newForwardClient(cfg *Config, node int32) *forwardClient {
	f := &forwardClient{cfg: cfg, node: node, waiting: make(map[uint64]*forwardRequest)}
	f.cond.L, f.hasFailed.L = &f.mu, &f.mu
	return f
}

func (f *forwardClient) errorf(errs ...error) error {
	return fmt.Errorf("forward to node %d: %w", f.node, errors.Join(errs...))
}

func (f *forwardClient) push(method uint16, body []byte, done func([]byte, error)) {
	r := &forwardRequest{method: method, body: body, size: len(body) + forwardOverhead, done: done,
		deadline: f.cfg.Clock.Now().Add(f.cfg.ForwardTimeout)}
	f.mu.Lock()
	var err error
	switch {
	case f.closed:
		f.mu.Unlock()
		done(nil, f.errorf(ErrNotSent, ErrClosed))
		return
	case len(body) > MaxBodyBytes:
		err = f.errorf(ErrNotSent, ErrTooLarge)
	case len(f.failed) > 0 || f.reporting || !f.previousEnded():
		// The caller does not know yet that an earlier request has failed. If the new request were sent, it would
		// overtake the retry of the failed request.
		err = f.errorf(ErrNotSent, errBehind)
	case f.stream == nil && f.tried:
		err = f.errorf(ErrNotSent, ErrPeerDown)
	case (f.bytes > 0 && f.bytes+r.size > f.cfg.ForwardBytes) || len(f.queue)+len(f.waiting) >= maxForwards:
		err = f.errorf(ErrNotSent, ErrOverloaded)
	}
	if err != nil {
		f.reportLocked(done, err)
	} else {
		f.queue = append(f.queue, r)
		f.bytes += r.size
		f.cond.Signal()
	}
	f.mu.Unlock()
}

// previousEnded reports whether every request to the previous peer with this id has ended.
func (f *forwardClient) previousEnded() bool {
	select {
	case <-f.before:
		return true
	default:
		return f.before == nil
	}
}

// attach implements streamUser.
func (f *forwardClient) attach(stream grpc.ClientStream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stream, f.tried = stream, true
	f.gen++
	f.cond.Signal()
}

// broken implements streamUser. It also fails the requests that were not sent yet, because they
// would overtake the retries of those that were lost.
func (f *forwardClient) broken(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stream, f.tried = nil, true
	f.gen++
	f.failAllLocked(err)
}

func (f *forwardClient) failAllLocked(why error) {
	for _, r := range f.written {
		f.failLocked(r, f.errorf(ErrUnknownOutcome, why))
	}
	for _, r := range f.queue {
		f.failLocked(r, f.errorf(ErrNotSent, why))
	}
	f.written, f.queue = nil, nil
	clear(f.waiting)
}

// failLocked ends a request with an error. The caller removes it from queue or written.
func (f *forwardClient) failLocked(r *forwardRequest, err error) {
	if r.ended {
		return
	}
	f.endLocked(r)
	f.reportLocked(r.done, err)
}

// reportLocked has report call done with err.
func (f *forwardClient) reportLocked(done func([]byte, error), err error) {
	f.failed = append(f.failed, forwardFailure{done, err})
	f.hasFailed.Signal()
}

func (f *forwardClient) endLocked(r *forwardRequest) {
	r.ended = true
	r.body = nil
	f.bytes -= r.size
	delete(f.waiting, r.id)
}

// expire fails the requests whose deadline has passed. If one of them was not sent yet, all behind
// it fail as well, because they would overtake its retry. Those behind a request that was sent do
// not: the peer gets them after it.
func (f *forwardClient) expire(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for _, r := range f.written {
		if !r.ended && r.deadline.After(now) {
			break
		}
		f.failLocked(r, f.errorf(ErrUnknownOutcome, fmt.Errorf("no answer within %v", f.cfg.ForwardTimeout)))
		n++
	}
	f.written = slices.Delete(f.written, 0, n)
	if len(f.queue) > 0 && !f.queue[0].deadline.After(now) {
		for _, r := range f.queue {
			f.failLocked(r, f.errorf(ErrNotSent, fmt.Errorf("the peer accepted no data for %v", f.cfg.ForwardTimeout)))
		}
		f.queue = nil
	}
}

// receive implements streamUser.
func (f *forwardClient) receive(stream grpc.ClientStream) error {
	var dec forwardDecoder
	for {
		var in inFrame
		if err := stream.RecvMsg(&in); err != nil {
			return err
		}
		items, err := dec.decode(in.bufs, frameResponses)
		in.free()
		if err != nil {
			return err
		}
		for i := range items {
			f.answered(&items[i])
		}
		dec.release()
	}
}

func (f *forwardClient) answered(it *forwardItem) {
	f.mu.Lock()
	r := f.waiting[it.id]
	if r != nil {
		f.endLocked(r)
	}
	n := 0
	for n < len(f.written) && f.written[n].ended {
		f.written[n] = nil
		n++
	}
	f.written = f.written[n:]
	if len(f.written) > 2*len(f.waiting)+1024 { // One request with a slow answer must not keep all later ones in memory.
		f.written = slices.DeleteFunc(f.written, func(r *forwardRequest) bool { return r.ended })
	}
	f.mu.Unlock()
	switch {
	case r == nil: // It expired before.
	case it.failed:
		r.done(nil, &RemoteError{Node: f.node, Method: r.method, Code: it.code, Message: string(it.body)})
	default:
		r.done(it.body, nil)
	}
}

// waitFailed blocks until report has something to do. It returns false once the client is closed
// and all failures are reported.
func (f *forwardClient) waitFailed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.failed) == 0 {
		if f.closed {
			return false
		}
		f.hasFailed.Wait()
	}
	return true
}

// report calls the done functions of the failed requests. Until it returns, push rejects new requests.
func (f *forwardClient) report() {
	f.mu.Lock()
	failed := f.failed
	f.failed, f.reporting = nil, true
	f.mu.Unlock()
	for _, x := range failed {
		x.done(nil, x.err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reporting = false
}

// wait blocks until step has something to do. It returns false once the client is closed.
func (f *forwardClient) wait() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.stream == nil || len(f.queue) == 0 {
		if f.closed {
			return false
		}
		f.cond.Wait()
	}
	return true
}

// step sends at most one frame.
func (f *forwardClient) step() {
	f.mu.Lock()
	stream, gen := f.stream, f.gen
	if stream != nil {
		f.takeLocked()
	}
	f.mu.Unlock()
	if len(f.batch) == 0 {
		return
	}
	err := stream.SendMsg(&outFrame{encodeForwards(&f.w, frameForwards, f.batch)})
	clear(f.batch)
	f.batch = f.batch[:0]
	if err == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gen == gen { // The session learns the cause from receive.
		f.stream = nil
		f.gen++
		f.failAllLocked(errors.New("the stream broke"))
	}
}

// takeLocked moves the requests for one frame from queue to written. From then on their outcome is
// unknown until the peer answers.
func (f *forwardClient) takeLocked() {
	n, bytes := 0, 0
	for n < len(f.queue) && n < forwardFrameCount && (n == 0 || bytes+f.queue[n].size <= f.cfg.FrameBytes) {
		r := f.queue[n]
		f.nextID++
		r.id = f.nextID
		bytes += r.size
		f.waiting[r.id] = r
		f.written = append(f.written, r)
		f.batch = append(f.batch, forwardItem{id: r.id, method: r.method, body: r.body})
		f.queue[n] = nil
		n++
	}
	if f.queue = f.queue[n:]; len(f.queue) == 0 {
		f.queue = nil
	}
}

// close fails all requests that are not answered yet.
func (f *forwardClient) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.stream = nil
	f.gen++
	f.failAllLocked(ErrClosed)
	f.cond.Signal()
	f.hasFailed.Signal()
}
