package server

import (
	"errors"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// listen binds addr. For "localhost" it returns a listener for IPv4, and one for IPv6 if the
// machine has that.
func listen(addr string) ([]net.Listener, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if host != "localhost" {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return nil, err
		}
		return []net.Listener{l}, nil
	}
	// With port 0 the port that is free for IPv4 may be taken for IPv6. A few attempts find one
	// that is free for both.
	for try := 0; ; try++ {
		v4, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", port))
		if err != nil {
			return nil, err
		}
		bound := strconv.Itoa(v4.Addr().(*net.TCPAddr).Port)
		v6, err := net.Listen("tcp", net.JoinHostPort("::1", bound))
		switch {
		case err == nil:
			return []net.Listener{v4, v6}, nil
		case errors.Is(err, syscall.EADDRINUSE):
			v4.Close()
			if port != "0" || try == 10 {
				return nil, err
			}
		default:
			// The machine has no IPv6.
			return []net.Listener{v4}, nil
		}
	}
}

// accept accepts connections until the listener is closed.
func (s *Server) accept(l *boundListener) {
	defer s.wg.Done()
	backoff := time.Duration(0)
	for {
		nc, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// Probably there are no file descriptors left. Wait until some are closed.
			backoff = clock.Backoff{Min: 5 * time.Millisecond, Max: time.Second}.Next(backoff)
			s.log.Warn("accept failed", "listener", l.cfg.Name, "error", err)
			if clock.Sleep(s.ctx, clock.System{}, backoff) != nil {
				return
			}
			continue
		}
		backoff = 0
		s.admit(l, nc)
	}
}

// admit starts to serve a connection, or refuses it if a limit is reached.
func (s *Server) admit(l *boundListener, nc net.Conn) {
	addr := hostOf(nc.RemoteAddr())
	s.mu.Lock()
	reason := ""
	switch {
	case s.draining:
		reason = refusedStopping
	case len(s.conns) >= s.cfg.MaxConnections && !s.evictThrottled("") && !s.evictIdle(addr):
		reason = refusedAll
	case s.perAddr[addr] >= s.cfg.MaxConnectionsPerAddr && !s.evictThrottled(addr):
		reason = refusedAddr
	}
	if reason != "" {
		s.mu.Unlock()
		s.metrics.refused.WithLabelValues(reason).Inc()
		switch reason {
		case refusedAll:
			s.cfg.Waits.Queue(waits.Connections).Reject()
		case refusedAddr:
			s.cfg.Waits.Queue(waits.ConnectionsPerAddress).RejectAddress(addr)
		}
		s.log.Warn("connection refused", "remote", addr, "reason", reason)
		resetOnClose(nc, reason == refusedStopping) // at a connection limit, close gracefully, as Kafka does
		nc.Close()
		return
	}
	resetOnClose(nc, true)
	if err := breakStalled(nc, extent.SentFor/2); err != nil {
		s.log.Warn("a connection has no timeout for data that its client does not read", "remote", addr, "error", err)
	}
	c := newConn(s, l, addr, nc)
	s.conns[c] = struct{}{}
	s.perAddr[addr]++
	if s.perAddr[addr] > s.addrPeak {
		s.addrPeak = s.perAddr[addr]
		s.metrics.addrPeak.Set(float64(s.addrPeak))
	}
	s.wg.Add(1)
	s.mu.Unlock()
	s.metrics.accepted.Inc()
	s.metrics.connections.Inc()
	go c.serve()
}

// forget removes a connection that has ended.
func (s *Server) forget(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	if s.perAddr[c.addr]--; s.perAddr[c.addr] <= 0 {
		delete(s.perAddr, c.addr)
	}
	s.mu.Unlock()
	c.holder.Close()
	s.metrics.connections.Dec()
	s.wg.Done()
}

func hostOf(a net.Addr) string {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String()
	}
	return a.String()
}
