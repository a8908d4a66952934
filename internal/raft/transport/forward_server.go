package transport

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// forwardServer is the serving side of one forward stream. It limits the memory of requests that
// are being handled, and sends answers in the order in which the handler gives them.
type forwardServer struct {
	limit   int
	timeout time.Duration // after which the peer has given a request up

	mu      sync.Mutex
	cond    sync.Cond
	bytes   int    // bytes of the requests counted in handled, plus those of the answers that are not sent yet
	handled int    // bytes of this round's requests that are not answered yet
	round   uint64 // changes when admit stops counting the requests that are being handled
	out     []forwardItem
	closed  bool
}

func newForwardServer(limit int, timeout time.Duration) *forwardServer {
	fs := &forwardServer{limit: limit, timeout: timeout}
	fs.cond.L = &fs.mu
	return fs
}

// admit waits until a request of n bytes is within the limit, and counts it. It returns false if
// the stream is closing. While it waits nothing is read from the stream, so that flow control slows
// the peer down.
func (fs *forwardServer) admit(n int) bool {
	n += forwardOverhead
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.blocksLocked(n) {
		fs.waitLocked(n)
	}
	fs.bytes += n
	fs.handled += n
	return !fs.closed
}

func (fs *forwardServer) blocksLocked(n int) bool {
	return !fs.closed && fs.bytes > 0 && fs.bytes+n > fs.limit
}

// waitLocked waits until n more bytes fit within the limit. After the timeout the peer has abandoned all requests that
// are being handled, and they stop counting. Otherwise a partition without a majority, which keeps its batches
// indefinitely within its own limits, would block the batches of all other partitions.
func (fs *forwardServer) waitLocked(n int) {
	late := false
	timer := time.AfterFunc(fs.timeout, func() {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		late = true
		fs.cond.Broadcast()
	})
	defer timer.Stop()
	for fs.blocksLocked(n) {
		if late && fs.handled > 0 {
			fs.bytes -= fs.handled
			fs.handled = 0
			fs.round++
			continue
		}
		fs.cond.Wait()
	}
}

// reply returns the function with which the handler answers the request with this id. Only its
// first call has an effect. reply must follow the request's admit on the same goroutine.
func (fs *forwardServer) reply(id uint64, size int) func([]byte, error) {
	var done atomic.Bool
	round := fs.round // only this goroutine changes it
	return func(body []byte, err error) {
		if done.Swap(true) {
			return
		}
		it := forwardItem{id: id, body: body}
		if err == nil && len(body) > MaxBodyBytes {
			err = fmt.Errorf("an answer of %d bytes: %w", len(body), ErrTooLarge)
		}
		if err != nil {
			code, message := remoteCode(err)
			it = forwardItem{id: id, failed: true, code: code, body: []byte(message)}
		}
		fs.mu.Lock()
		defer fs.mu.Unlock()
		fs.bytes += len(it.body) + forwardOverhead
		if round == fs.round {
			fs.bytes -= size + forwardOverhead
			fs.handled -= size + forwardOverhead
		}
		if !fs.closed {
			fs.out = append(fs.out, it)
		}
		fs.cond.Broadcast()
	}
}

func (fs *forwardServer) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.closed = true
	fs.out = nil
	fs.cond.Broadcast()
}

// send writes answers to the stream until close or an error.
func (fs *forwardServer) send(stream grpc.ServerStream) {
	var w frameWriter
	for {
		items, bytes := fs.take()
		if items == nil {
			return
		}
		if err := stream.SendMsg(&outFrame{encodeForwards(&w, frameResponses, items)}); err != nil {
			fs.close() // The stream is broken, and RecvMsg returns the cause.
			return
		}
		fs.mu.Lock()
		fs.bytes -= bytes
		fs.cond.Broadcast()
		fs.mu.Unlock()
	}
}

// take waits for answers and returns those for one frame, nil when the stream is closed.
func (fs *forwardServer) take() (items []forwardItem, bytes int) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for len(fs.out) == 0 && !fs.closed {
		fs.cond.Wait()
	}
	if fs.closed {
		return nil, 0
	}
	n, size := 0, 0
	for n < len(fs.out) && n < forwardFrameCount && (n == 0 || size+len(fs.out[n].body) <= 1<<20) {
		size += len(fs.out[n].body)
		n++
	}
	items = append(items, fs.out[:n]...)
	clear(fs.out[:n])
	if fs.out = fs.out[n:]; len(fs.out) == 0 {
		fs.out = nil
	}
	return items, size + n*forwardOverhead
}
