// Package netfault injects network faults between processes. It forwards TCP connections, and applies
// rules to the traffic between any two parties, for each direction.
package netfault

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Rule says how to treat the bytes that one party sends to another. The zero Rule passes them on.
type Rule struct {
	// Stall holds everything back, as TCP does when the network loses all packets. When the rule
	// ends, the held data is passed on. New connections are accepted, and their data is held back,
	// too.
	Stall bool
	// Swallow drops everything, as if the other end had forgotten the connection. When the rule
	// ends, connections that have lost bytes are reset.
	Swallow bool
	// Refuse resets new connections.
	Refuse bool
	// Delay is the time after which each piece is passed on. Pieces keep their order, and each
	// waits on its own.
	Delay time.Duration
	// BytesPerSecond limits the rate; 0: no limit.
	BytesPerSecond int
}

// Counts is how often rules had an effect, so that a test can check that its faults have happened.
type Counts struct {
	Connections int // that were passed on
	Refused     int
	Stalled     int // pieces that were held back
	Swallowed   int // bytes
	Delayed     int // pieces
	Throttled   int // pieces
	Reset       int // connections
	Passed      int // bytes
}

type direction struct{ from, to string }

// Network is a set of proxies and the rules for them. Make it with New. Close ends everything.
type Network struct {
	identify func(client, server netip.AddrPort) string
	ctx      context.Context
	cancel   context.CancelFunc
	tasks    sync.WaitGroup

	mu        sync.Mutex
	listeners []net.Listener
	rules     map[direction]Rule
	changed   chan struct{} // closed when the rules change
	conns     map[*conn]bool
	counts    map[direction]Counts
}

// New returns a network without listeners. identify names the party that has made a connection, by
// the addresses of both ends.
func New(identify func(client, server netip.AddrPort) string) *Network {
	ctx, cancel := context.WithCancel(context.Background())
	return &Network{identify: identify, ctx: ctx, cancel: cancel, rules: map[direction]Rule{}, changed: make(chan struct{}),
		conns: map[*conn]bool{}, counts: map[direction]Counts{}}
}

// Listen listens on addr, and passes connections on to target, where the named party listens.
func (n *Network) Listen(name, addr, target string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.listeners = append(n.listeners, l)
	n.mu.Unlock()
	n.tasks.Go(func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				time.Sleep(10 * time.Millisecond) // there may be no free descriptors
				continue
			}
			n.tasks.Go(func() { n.serve(name, target, c.(*net.TCPConn)) })
		}
	})
	return nil
}

// Set sets the rule for the bytes that one party sends to another, on new connections and existing
// ones.
func (n *Network) Set(from, to string, r Rule) {
	n.change(func() {
		d := direction{from, to}
		if n.rules[d].Swallow && !r.Swallow {
			n.resetLocked(func(c *conn) bool { return c.lost[d] })
		}
		n.rules[d] = r
	})
}

// Heal removes all rules.
func (n *Network) Heal() {
	n.change(func() {
		n.resetLocked(func(c *conn) bool { return len(c.lost) > 0 })
		clear(n.rules)
	})
}

// Reset resets the connections between two parties, in both directions, and returns how many there
// were.
func (n *Network) Reset(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resetLocked(func(c *conn) bool { return c.up == direction{a, b} || c.up == direction{b, a} })
}

func (n *Network) resetLocked(which func(*conn) bool) int {
	k := 0
	for c := range n.conns {
		if which(c) {
			c.reset()
			n.countLocked(c.up, func(s *Counts) { s.Reset++ })
			k++
		}
	}
	return k
}

func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// Counts returns the sum of the events between two parties, in both directions.
func (n *Network) Counts(a, b string) Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, o := n.counts[direction{a, b}], n.counts[direction{b, a}]
	return Counts{s.Connections + o.Connections, s.Refused + o.Refused, s.Stalled + o.Stalled, s.Swallowed + o.Swallowed,
		s.Delayed + o.Delayed, s.Throttled + o.Throttled, s.Reset + o.Reset, s.Passed + o.Passed}
}

func (n *Network) count(d direction, f func(*Counts)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.countLocked(d, f)
}

func (n *Network) countLocked(d direction, f func(*Counts)) {
	s := n.counts[d]
	f(&s)
	n.counts[d] = s
}

// rule returns the present rule, and a channel that is closed when it may have changed.
func (n *Network) rule(d direction) (Rule, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rules[d], n.changed
}

// Close closes all listeners and connections, and waits for their goroutines.
func (n *Network) Close() {
	n.cancel()
	n.mu.Lock()
	for _, l := range n.listeners {
		l.Close()
	}
	for c := range n.conns {
		c.reset()
	}
	n.mu.Unlock()
	n.tasks.Wait()
}

// serve passes a connection on.
func (n *Network) serve(name, target string, client *net.TCPConn) {
	up := direction{n.identify(client.RemoteAddr().(*net.TCPAddr).AddrPort(), client.LocalAddr().(*net.TCPAddr).AddrPort()), name}
	if r, _ := n.rule(up); r.Refuse {
		n.count(up, func(s *Counts) { s.Refused++ })
		abort(client)
		return
	}
	server, err := net.DialTimeout("tcp", target, 5*time.Second)
	if err != nil {
		abort(client) // as a host does if nothing listens
		return
	}
	c := &conn{net: n, up: up, client: client, server: server.(*net.TCPConn), lost: map[direction]bool{}, closed: make(chan struct{})}
	n.mu.Lock()
	dead := n.ctx.Err() != nil
	if !dead {
		n.conns[c] = true
		n.countLocked(up, func(s *Counts) { s.Connections++ })
	}
	n.mu.Unlock()
	if dead {
		abort(client)
		abort(c.server)
		return
	}
	var both sync.WaitGroup
	both.Go(func() { c.pump(c.server, c.client, up) })
	both.Go(func() { c.pump(c.client, c.server, direction{up.to, up.from}) })
	both.Wait()
	c.reset()
	n.mu.Lock()
	delete(n.conns, c)
	n.mu.Unlock()
}

func abort(c *net.TCPConn) {
	_ = c.SetLinger(0) // so that Close sends an RST
	c.Close()
}

func (d direction) String() string { return fmt.Sprintf("%s -> %s", d.from, d.to) }
