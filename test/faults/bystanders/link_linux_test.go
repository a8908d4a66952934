package bystanders

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"golang.org/x/sys/unix"
)

const (
	// A slow link has the segment size of Ethernet, and small socket buffers. With the defaults of the loopback
	// interface, the kernel would hide it from the server by buffering megabytes.
	segmentBytes = 1400
	bufferBytes  = 64 << 10

	// pieceBytes is how much a slow link carries at a time.
	pieceBytes = 8 << 10
	// bulkBytes is more than a connection carries before its first large request or response.
	bulkBytes = 32 << 10
)

// link is a client's network. The zero value is the plain loopback interface.
type link struct {
	// host is the last byte of the client's loopback address. 0 stands for 1.
	host byte
	// rate limits each connection in each direction, in bytes per second. 0 is no limit.
	rate int
	// carried is called whenever a limited connection has carried bulk data.
	carried func()
	tls     *tls.Config
	// sasl replaces SCRAM in a row with TLS.
	sasl sasl.Mechanism
}

func (l link) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, max(l.host, 1))}}
	if l.rate > 0 {
		dialer.Control = narrowSocket
	}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}

	if l.rate > 0 {
		conn = &slowConn{Conn: conn, reads: pace{link: l}, writes: pace{link: l}}
	}
	if l.tls != nil {
		conn = tls.Client(conn, l.tls)
	}
	return conn, nil
}

func narrowSocket(_, _ string, socket syscall.RawConn) error {
	var failed error
	err := socket.Control(func(fd uintptr) {
		failed = errors.Join(
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, segmentBytes),
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, bufferBytes),
		)
	})
	return errors.Join(err, failed)
}

// slowConn is a connection over a link with a rate.
type slowConn struct {
	net.Conn
	reads, writes pace
}

func (c *slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), pieceBytes)])
	c.reads.carry(n)
	return n, err
}

func (c *slowConn) Write(p []byte) (written int, err error) {
	for piece := range slices.Chunk(p, pieceBytes) {
		n, err := c.Conn.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
		c.writes.carry(n)
	}
	return written, nil
}

// pace is one direction of a slowConn.
type pace struct {
	link  link
	total int
}

// carry takes the time that n bytes need.
func (p *pace) carry(n int) {
	p.total += n
	if p.total > bulkBytes && n > 0 {
		p.link.carried()
	}
	time.Sleep(time.Duration(n) * time.Second / time.Duration(p.link.rate))
}
