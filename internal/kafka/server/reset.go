package server

import (
	"errors"
	"io"
	"net"
	"os"
)

// A client that has only had an ApiVersions response interprets a graceful close (FIN) as a broker that
// requires SASL or TLS, and fails its records. After a reset (RST) it retries. So a new socket is set
// to send a reset however it is closed, even by process exit. It closes gracefully once the client has
// been served, or if the client is the cause.

// resetOnClose sets whether closing nc sends a reset.
func resetOnClose(nc net.Conn, reset bool) {
	seconds := -1
	if reset {
		seconds = 0
	}
	if l, ok := nc.(interface{ SetLinger(seconds int) error }); ok {
		_ = l.SetLinger(seconds) // fails only if nc is closed
	}
}

// noteServed is called when the client has authenticated, or has an answer other than to ApiVersions.
func (c *conn) noteServed() {
	if !c.served.Swap(true) {
		resetOnClose(c.socket, false)
	}
}

// close closes the connection; why may be nil.
func (c *conn) close(why error) {
	switch {
	case c.served.Load():
	case !c.draining.Load() && causedByClient(why):
		resetOnClose(c.socket, false)
	default:
		c.socket.Close() // before TLS is closed, which would send close_notify
	}
	c.stream.Close()
}

// causedByClient says whether the client has ended the connection, or has made a mistake that another
// attempt would repeat. A request or an authentication that takes too long is no such mistake: the
// network or this node may have stalled. An idle connection ends in the orderly way, as in Kafka.
func causedByClient(why error) bool {
	if cut, ok := errors.AsType[*cutError](why); ok {
		stalled := cut.reason != cutIdle && errors.Is(why, os.ErrDeadlineExceeded)
		ours := cut.reason == cutMemory || cut.reason == cutUnreadable || isOverloaded(why)
		return !ours && !stalled
	}
	return errors.Is(why, io.EOF)
}

// isOverloaded says whether an error of the handler is about a valid request (see Begin).
func isOverloaded(err error) bool {
	var busy interface{ Overloaded() bool }
	return errors.As(err, &busy) && busy.Overloaded()
}
