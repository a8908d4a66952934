package server

import "time"

// An application that leaks connections would use up Config.MaxConnections, and lock all new clients out until its
// connections have been idle for Config.IdleTimeout. So at that limit, an idle connection makes room for a client from an
// address with far fewer. Kafka's clients reconnect when they need it again, as they do after the idle timeout.

// evictionCandidate describes an open connection.
type evictionCandidate struct {
	// ofAddress is the number of connections from its address.
	ofAddress int
	idle      time.Duration
}

// mayYieldTo reports whether the connection may be closed for a client whose address has so many connections. The factor
// keeps two addresses from taking slots from each other in turn.
func (e evictionCandidate) mayYieldTo(ofNewAddress int, minIdle time.Duration) bool {
	return e.idle >= minIdle && e.ofAddress > 2*(ofNewAddress+1)
}

// goesBefore prefers the address with the most connections, and there the connection that was idle for longest.
func (e evictionCandidate) goesBefore(other evictionCandidate) bool {
	if e.ofAddress != other.ofAddress {
		return e.ofAddress > other.ofAddress
	}
	return e.idle > other.idle
}

// evictIdle closes an idle connection for a new one from addr, and says whether there was one. The connection may take a
// moment to end. mu must be held.
func (s *Server) evictIdle(addr string) bool {
	now := time.Now()
	var victim *conn
	var best evictionCandidate
	for c := range s.conns {
		if c.addr == addr || c.receiving.Load() || c.throttled.Load() || c.ctx.Err() != nil {
			continue
		}

		candidate := evictionCandidate{ofAddress: s.perAddr[c.addr], idle: now.Sub(c.inFlight.idleSince())}
		if candidate.mayYieldTo(s.perAddr[addr], s.cfg.evictAfter) && candidate.goesBefore(best) {
			victim = c
			best = candidate
		}
	}
	if victim == nil {
		return false
	}

	s.metrics.cut.WithLabelValues(cutEvicted).Inc()
	victim.cancel()
	victim.socket.Close()
	return true
}
