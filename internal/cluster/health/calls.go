package health

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Forwarder carries requests to other nodes. transport.Client is one, and documents the methods.
type Forwarder interface {
	PeerVersion(node int32) uint32
	Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
	Forward(node int32, method uint16, body []byte, done func(body []byte, err error))
}

// answerWait is how long a former leader has to answer the requests that were sent to it.
const answerWait = time.Second

// Calls is a Forwarder that abandons requests to a degraded or unresponsive former leader, whose connection may
// stay open although no response ever arrives. Requests that were sent to it before it lost a leadership fail
// with transport.ErrUnknownOutcome, in send order. All exported fields are required.
type Calls struct {
	Forwarder
	Clock clock.Clock
	// Failing reports whether a node is degraded or unresponsive. Succeeded returns when it last lost a leadership
	// to another node.
	Failing   func(node int32) bool
	Succeeded func(node int32) time.Time

	mu      sync.Mutex
	pending list.List // of *request, oldest first
}

type request struct {
	node    int32
	sent    time.Time
	abandon func()
	element *list.Element // nil once the request has ended
}

// Call implements Forwarder.
func (c *Calls) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer c.end(c.begin(node, cancel))
	return c.Forwarder.Call(ctx, node, method, body)
}

// Forward implements Forwarder.
func (c *Calls) Forward(node int32, method uint16, body []byte, done func([]byte, error)) {
	r := c.begin(node, func() {
		done(nil, fmt.Errorf("node %d no longer leads, and does not answer: %w", node, transport.ErrUnknownOutcome))
	})
	c.Forwarder.Forward(node, method, body, func(answer []byte, err error) {
		if c.end(r) {
			done(answer, err)
		}
	})
}

func (c *Calls) begin(node int32, abandon func()) *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &request{node: node, sent: c.Clock.Now(), abandon: abandon}
	r.element = c.pending.PushBack(r)
	return r
}

// end removes a pending request. The response and the abandonment both call it, and only the first gets true.
func (c *Calls) end(r *request) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.element == nil {
		return false
	}
	c.pending.Remove(r.element)
	r.element = nil
	return true
}

// Run abandons requests until ctx ends.
func (c *Calls) Run(ctx context.Context) {
	for clock.Sleep(ctx, c.Clock, answerWait/4) == nil {
		c.sweep()
	}
}

// sweep abandons the overdue requests that were sent to a failing node before it lost a leadership.
func (c *Calls) sweep() {
	for _, r := range c.sentBefore(c.Clock.Now().Add(-answerWait)) {
		if c.Failing(r.node) && !r.sent.After(c.Succeeded(r.node)) && c.end(r) {
			r.abandon()
		}
	}
}

func (c *Calls) sentBefore(t time.Time) (old []*request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.pending.Front(); e != nil && e.Value.(*request).sent.Before(t); e = e.Next() {
		old = append(old, e.Value.(*request))
	}
	return old
}
