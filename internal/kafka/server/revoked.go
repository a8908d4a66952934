package server

// revokedChecks is for how many checks of watch a revoked connection may finish its requests. A client that replaces its
// own password needs the response. The handler accepts no new request in that time.
const revokedChecks = 10

// CloseWhen implements auth.Socket.
func (c *conn) CloseWhen(ended func() bool) { c.revoked.Store(&ended) }

// closeIfRevoked is the part of watch that closes a connection which the handler no longer serves.
func (c *conn) closeIfRevoked() {
	revoked := c.revoked.Load()
	if revoked == nil || !(*revoked)() {
		return
	}

	c.watched.revoked++
	if c.inFlight.heldBytes() > 0 && c.watched.revoked < revokedChecks {
		return
	}

	c.revoked.Store(nil)
	c.server.metrics.cut.WithLabelValues(cutLogin).Inc()
	c.cancel()
	c.socket.Close()
}
