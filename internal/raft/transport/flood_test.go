package transport

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// closedSoon fails unless the server closes a connection on which nothing is sent any more.
func closedSoon(t *testing.T, nc net.Conn) {
	t.Helper()
	nc.SetReadDeadline(time.Now().Add(bound))
	if _, err := io.Copy(io.Discard, nc); err != nil {
		if ne, ok := err.(net.Error); ok && ne.Timeout() {
			t.Fatal("the connection is still open")
		}
	}
}

// Clients that are no peers can use a limited number of connections for a limited time, however
// many and however slow they are. The peers are not affected.
func TestStrangersAtThePeerPortAreBounded(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	quick := func(c *Config, _ *recorder) {
		c.DialTimeout, c.IdleTimeout, c.MaxConnectionsPerAddr = 300*time.Millisecond, 300*time.Millisecond, 10
	}
	a, b := newNode(t, 1, quick).started(), newNode(t, 2, quick).started()
	a.connect(b)
	b.connect(a)
	a.awaitUp(2)
	b.awaitUp(1)
	var strangers []net.Conn
	refused := 0
	for i := range 40 {
		nc, err := net.Dial("tcp", a.addr())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		strangers = append(strangers, nc)
		if i == 0 {
			// One of them speaks HTTP/2 but opens no stream, and is closed like the others. If this
			// test runs slowly, that has already happened.
			_, _ = nc.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"))
		}
	}
	for _, nc := range strangers {
		closedSoon(t, nc)
		refused++
	}
	if lines := a.log.lines("refused a connection to the peer port"); refused != 40 || len(lines) == 0 {
		t.Errorf("%d closed, %d lines in the log", refused, len(lines))
	}
	a.cl.Send(2, heartbeat(7, 2, 1))
	poll.Until(t, bound, "the peers still speak", func() bool { return len(b.rec.received()) > 0 })
}
