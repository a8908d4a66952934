package netfault

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// conn is a connection that is passed on. It has two sockets, and a pump for each direction.
type conn struct {
	net            *Network
	up             direction // from the client to the server
	client, server *net.TCPConn
	lost           map[direction]bool // bytes were swallowed; guarded by net.mu

	once   sync.Once
	closed chan struct{}
}

// reset closes both sockets at once. They send an RST if there is data under way.
func (c *conn) reset() {
	c.once.Do(func() {
		close(c.closed)
		abort(c.client)
		abort(c.server)
	})
}

const (
	pieceBytes = 32 << 10
	// inFlight bounds the pieces that wait for their delay, for each connection and direction.
	inFlight = 256
)

type piece struct {
	due time.Time
	b   []byte // nil: the sender has closed its side
}

// pump copies bytes from src to dst, subject to the rule of the direction, until one of them ends
// or the connection is reset.
func (c *conn) pump(dst, src *net.TCPConn, d direction) {
	pieces := make(chan piece, inFlight)
	var out sync.WaitGroup
	out.Go(func() { c.deliver(dst, d, pieces) })
	defer out.Wait()
	defer close(pieces)
	buf := make([]byte, pieceBytes)
	for {
		k, err := src.Read(buf)
		if k > 0 && !c.take(d, buf[:k], pieces) {
			return
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				c.reset() // so that the other end gets the same error
				return
			}
			c.push(pieces, piece{due: time.Now().Add(c.delay(d))})
			return
		}
	}
}

// take applies the rule to the bytes read. It returns false if the connection has ended.
func (c *conn) take(d direction, b []byte, pieces chan<- piece) bool {
	for {
		r, changed := c.net.rule(d)
		switch {
		case r.Swallow:
			c.net.mu.Lock()
			c.net.countLocked(d, func(s *Counts) { s.Swallowed += len(b) })
			c.lost[d] = true
			c.net.mu.Unlock()
			return true
		case r.Stall:
			c.net.count(d, func(s *Counts) { s.Stalled++ })
			select {
			case <-changed:
				continue
			case <-c.closed:
				return false
			}
		case c.missing(d):
			c.reset() // the rule has ended, and there are bytes missing
			return false
		}
		c.net.count(d, func(s *Counts) { s.Passed += len(b) })
		if r.Delay > 0 {
			c.net.count(d, func(s *Counts) { s.Delayed++ })
		}
		return c.push(pieces, piece{due: time.Now().Add(r.Delay), b: append([]byte(nil), b...)})
	}
}

func (c *conn) missing(d direction) bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.lost[d]
}

func (c *conn) delay(d direction) time.Duration { r, _ := c.net.rule(d); return r.Delay }

func (c *conn) push(pieces chan<- piece, p piece) bool {
	select {
	case pieces <- p:
		return true
	case <-c.closed:
		return false
	}
}

// deliver writes each piece when it is due, and no faster than the rule allows.
func (c *conn) deliver(dst *net.TCPConn, d direction, pieces <-chan piece) {
	for p := range pieces {
		if !c.sleep(time.Until(p.due)) {
			continue // the pump will see that the connection has ended
		}
		if p.b == nil {
			_ = dst.CloseWrite()
			continue
		}
		for len(p.b) > 0 {
			step := len(p.b)
			if r, _ := c.net.rule(d); r.BytesPerSecond > 0 {
				const parts = 10 // of a second
				step = min(step, max(1, r.BytesPerSecond/parts))
				c.net.count(d, func(s *Counts) { s.Throttled++ })
				if !c.sleep(time.Second / parts) {
					break
				}
			}
			k, err := dst.Write(p.b[:step])
			if err != nil {
				c.reset()
				break
			}
			p.b = p.b[k:]
		}
	}
}

// sleep returns false if the connection has ended.
func (c *conn) sleep(d time.Duration) bool {
	if d <= 0 {
		select {
		case <-c.closed:
			return false
		default:
			return true
		}
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.closed:
		return false
	}
}
