package server

import "time"

// A connection's reader notices that the client has closed the connection when it reads the end of
// the stream. It does not read while it waits for the client's quota, for the answers to earlier
// requests, or for memory. During that time a closed connection would still count against the limit
// of its address. So the server checks the sockets that are not being read.
//
// This check misses a closed connection if the client had sent more than the socket buffers hold,
// because the end of the stream comes after that. So a connection that has waited for its quota for a
// while is closed if a new one needs its slot (evictThrottled), and otherwise after Config.IdleTimeout.

// watchInterval is how often the server checks these sockets.
const watchInterval = time.Second

// watch looks at the sockets that are not being read, until the server has closed all connections.
func (s *Server) watch() {
	t := time.NewTicker(watchInterval)
	defer t.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case now := <-t.C:
			s.mu.Lock()
			conns := make([]*conn, 0, len(s.conns))
			for c := range s.conns {
				conns = append(conns, c)
			}
			s.mu.Unlock()
			for _, c := range conns {
				c.watch(now)
				c.closeIfRevoked()
			}
		}
	}
}

// watched is the state that Server.watch keeps for a connection.
type watched struct {
	reads uint32    // the value of input.reads at the last check
	gone  time.Time // when a check found that the client has closed the connection, zero if none has
	held  int       // how many checks in a row found the client waiting for its quota

	revoked int // how many checks found the connection revoked
}

// watch checks whether the client has closed the connection, if the socket was not read since the last check. If so,
// requests stop waiting, because the client reads no answers. The reader has IOTimeout to read the data that the client
// had sent before: it may be records that need no acknowledgement.
func (c *conn) watch(now time.Time) {
	w := &c.watched
	reads := c.in.reads.Load()
	reading := reads%2 != 0 || reads != w.reads
	w.reads = reads
	if w.held++; reading || !c.throttled.Load() {
		w.held = 0
	}
	c.evictable.Store(w.held >= c.server.cfg.throttledChecks && c.ctx.Err() == nil)
	switch {
	case reading:
	case time.Duration(w.held)*watchInterval > c.server.cfg.IdleTimeout:
		w.held = 0 // so that the metric counts the connection only once
		c.server.metrics.cut.WithLabelValues(cutIdle).Inc()
		c.cancel()
		c.socket.Close()
	case w.gone.IsZero():
		if c.ClosedByClient() {
			w.gone = now
			c.cancelAnswers()
		}
	case now.Sub(w.gone) > c.server.cfg.IOTimeout:
		c.cancel()
		c.socket.Close()
	}
}

// evictThrottled closes a connection whose client has waited long for its quota (conn.evictable), and
// says whether there was one. With addr it closes only a connection from that address. The connection
// may take a moment to end. mu must be held.
func (s *Server) evictThrottled(addr string) bool {
	for c := range s.conns {
		if (addr == "" || c.addr == addr) && c.evictable.CompareAndSwap(true, false) {
			s.metrics.cut.WithLabelValues(cutQuota).Inc()
			c.cancel()
			c.socket.Close()
			return true
		}
	}
	return false
}

// ClosedByClient says whether the client has closed the connection. It returns false for
// connections that are not sockets.
func (c *conn) ClosedByClient() (closed bool) {
	if raw := rawConn(c.socket); raw != nil {
		_ = raw.Control(func(fd uintptr) { closed = hungUp(fd) }) // an error says that the connection is closed here
	}
	return closed
}
