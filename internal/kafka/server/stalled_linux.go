package server

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// breakStalled makes the kernel close a connection if there is data to send, and for d the client has acknowledged none
// of it or had no receive window for it. Otherwise the kernel would hold parts of files in its send buffer for as long
// as the client answers TCP window probes, and these files may be overwritten (extent.SentFor). The client asks again
// over a new connection.
func breakStalled(nc net.Conn, d time.Duration) error {
	raw := rawConn(nc)
	if raw == nil {
		return nil // not a socket
	}
	var err error
	if cerr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	}); cerr != nil {
		return cerr
	}
	return err
}

// setUnsentLimit sets how many unsent bytes make a socket refuse more. If that fails, the socket only buffers more.
func setUnsentLimit(nc net.Conn, bytes int) {
	if raw := rawConn(nc); raw != nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
	}
}
