package harness

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Balancer is one address for several servers: it passes each connection on to the next of them.
type Balancer struct {
	listener net.Listener
	targets  []string
	next     atomic.Uint64
	tasks    sync.WaitGroup

	mu     sync.Mutex
	conns  map[net.Conn]bool
	closed bool
}

// NewBalancer listens on a free port of the loopback interface. Close must follow.
func NewBalancer() (*Balancer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	return &Balancer{listener: l, conns: map[net.Conn]bool{}}, err
}

// Serve passes connections on to the targets until Close.
func (b *Balancer) Serve(targets []string) {
	b.targets = targets
	b.tasks.Go(func() {
		for {
			client, err := b.listener.Accept()
			if err != nil {
				return
			}
			b.tasks.Go(func() { b.pass(client) })
		}
	})
}

// pass connects a client with the next server that can be reached.
func (b *Balancer) pass(client net.Conn) {
	defer client.Close()
	var server net.Conn
	err := errors.New("no targets")
	for range b.targets {
		if server, err = net.Dial("tcp", b.targets[b.next.Add(1)%uint64(len(b.targets))]); err == nil {
			break
		}
	}
	if err != nil || !b.keep(client, server) {
		return
	}
	defer b.forget(client, server)
	b.tasks.Go(func() { copyOneWay(server, client) })
	copyOneWay(client, server)
}

// copyOneWay copies until one end closes, and then closes both.
func copyOneWay(to, from net.Conn) {
	_, _ = io.Copy(to, from) // the kernel moves the bytes
	to.Close()
	from.Close()
}

func (b *Balancer) keep(conns ...net.Conn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range conns {
		if b.closed {
			c.Close()
			continue
		}
		b.conns[c] = true
	}
	return !b.closed
}

func (b *Balancer) forget(conns ...net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range conns {
		delete(b.conns, c)
	}
}

// Addr is the address that clients connect to.
func (b *Balancer) Addr() string { return b.listener.Addr().String() }

// Close ends all connections and waits for them.
func (b *Balancer) Close() {
	b.listener.Close()
	b.mu.Lock()
	b.closed = true
	for c := range b.conns {
		c.Close()
	}
	b.mu.Unlock()
	b.tasks.Wait()
}
