package engine

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// forwardTimeout is the time after which a forwarded request fails, as in the transport.
const forwardTimeout = 10 * time.Second

// forwardStream carries the requests that a process forwards over a link. Like the transport's stream, it has no gaps:
// once it has lost a request, it delivers no other, and the sender learns of their failure before it uses a new stream.
type forwardStream struct {
	sender      *Process
	link        *Link
	interrupted bool // a request was lost
}

// Forward implements node.Peers.
func (p *Process) Forward(to int32, method uint16, body []byte, done func([]byte, error)) {
	w := p.Node.w
	n := w.Network
	l := n.Link(p.Node.ID, to)
	if p.Dead || l == nil || !l.up {
		err := fmt.Errorf("forward to node %d: %w: %w", to, transport.ErrNotSent, transport.ErrPeerDown)
		w.After(0, func() { p.Callback(func() { done(nil, err) }) })
		return
	}

	if l.forwards == nil {
		l.forwards = &forwardStream{sender: p, link: l}
	}
	stream := l.forwards
	x := &exchange{done: done, forwardedOn: stream}
	w.After(forwardTimeout, func() { stream.fail(x) })

	request := bytes.Clone(body)
	n.exchange(p, l, streamForward, len(body), x, func(dest *Process, reply func([]byte, error)) {
		if stream.interrupted {
			p.Callback(stream.reset)
			return
		}
		if dest.Core == nil {
			reply(nil, remoteError(dest.Node.ID, method, errStarting))
			return
		}

		dest.Core.HandleForward(p.Node.ID, method, request, func(body []byte, err error) {
			if err != nil {
				err = remoteError(dest.Node.ID, method, err)
			}
			reply(body, err)
		})
	})
}

// interrupt notes that the stream has lost a request. The sender notices that when its next request reaches the peer, or
// else by keepalive.
func (s *forwardStream) interrupt() {
	if s.interrupted {
		return
	}
	s.interrupted = true
	s.sender.Node.w.After(maxKeepalive, func() { s.sender.Callback(s.reset) })
}

// reset fails the stream's unanswered requests, oldest first, and then lets a new stream begin. It runs in the sender.
func (s *forwardStream) reset() {
	l := s.link
	onStream := func(x *exchange) bool { return x.forwardedOn == s }

	for {
		i := slices.IndexFunc(l.pending, onStream)
		if i < 0 {
			break
		}
		x := l.pending[i]
		l.pending = slices.Delete(l.pending, i, i+1)
		s.fail(x)
	}

	if l.forwards == s {
		l.forwards = nil
	}
}

// fail ends a request with an unknown outcome, unless it has ended already.
func (s *forwardStream) fail(x *exchange) {
	err := fmt.Errorf("forward to node %d: %w", s.link.To.ID, transport.ErrUnknownOutcome)
	s.sender.Node.w.Network.finish(s.sender, x, nil, err)
}
