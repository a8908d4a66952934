// Package netlimit limits how many connections a listener accepts, in total and per client address.
// It is used for HTTP and gRPC servers, which have no such limits themselves. Excess connections
// are closed at once, so a client that floods a port delays others only by the time that this
// takes.
package netlimit

import (
	"errors"
	"net"
	"sync"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/waits"
)

// Config has the bounds of a listener. 0 means no bound.
type Config struct {
	Total, PerAddr int
	// Refused is called for every connection that is closed because it exceeds a limit, with the
	// reason. It must not block. May be nil.
	Refused func(remote net.Addr, reason string)
	// Waits learns of the connections and of their rejections, as those of Limit. May be nil.
	Waits *waits.Monitor
	Limit waits.Limit
}

// Reasons for refusing a connection.
const (
	TooMany         = "too many connections"
	TooManyFromAddr = "too many connections from this address"
)

// Listener accepts connections up to its bounds. It is safe for concurrent use.
type Listener struct {
	net.Listener
	cfg Config

	mu      sync.Mutex
	open    int
	perAddr map[string]int
	refused map[string]int64
}

// New returns a listener that accepts the connections of l within the bounds of cfg.
func New(l net.Listener, cfg Config) *Listener {
	return &Listener{Listener: l, cfg: cfg, perAddr: map[string]int{}, refused: map[string]int64{}}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		addr := host(nc.RemoteAddr())
		reason := l.admit(addr)
		if reason == "" {
			holder := l.cfg.Waits.Open(addr)
			holder.Add(l.cfg.Limit, 1)
			return &conn{Conn: nc, l: l, addr: addr, holder: holder}, nil
		}

		l.cfg.Waits.Queue(l.cfg.Limit).Reject()
		if l.cfg.Refused != nil {
			l.cfg.Refused(nc.RemoteAddr(), reason)
		}
		_ = nc.Close() // nothing was sent, so an error does not matter
	}
}

// admit counts a connection, or returns why it is refused.
func (l *Listener) admit(addr string) (reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.cfg.Total > 0 && l.open >= l.cfg.Total:
		reason = TooMany
	case l.cfg.PerAddr > 0 && l.perAddr[addr] >= l.cfg.PerAddr:
		reason = TooManyFromAddr
	}
	if reason != "" {
		l.refused[reason]++
		return reason
	}
	l.open++
	l.perAddr[addr]++
	return ""
}

// Open returns how many connections are open.
func (l *Listener) Open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// Refused returns how many connections were refused for a reason.
func (l *Listener) Refused(reason string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refused[reason]
}

// closed removes a connection from the counts.
func (l *Listener) closed(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.perAddr[addr]--; l.perAddr[addr] <= 0 {
		delete(l.perAddr, addr)
	}
}

type conn struct {
	net.Conn
	l      *Listener
	addr   string
	holder *waits.Holder
	once   sync.Once
}

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() {
		c.holder.Close()
		c.l.closed(c.addr)
	})
	return err
}

// SyscallConn implements syscall.Conn.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if plain, ok := c.Conn.(syscall.Conn); ok {
		return plain.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

func host(a net.Addr) string {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String()
	}
	return a.String()
}
