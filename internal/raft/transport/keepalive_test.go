package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// http2Conn supports only the part of HTTP/2 that keepalive needs. With it a test can probe more
// often than gRPC's client does, or leave probes unanswered.
type http2Conn struct {
	t  *testing.T
	nc net.Conn
}

const (
	frameSettings = 4
	framePing     = 6
	frameGoAway   = 7
)

func dialHTTP2(t *testing.T, addr string) *http2Conn {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	c := &http2Conn{t, nc}
	if _, err := io.WriteString(nc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	c.write(frameSettings, nil)
	return c
}

func (c *http2Conn) write(kind byte, payload []byte) {
	c.t.Helper()
	head := []byte{0, 0, byte(len(payload)), kind, 0, 0, 0, 0, 0}
	if _, err := c.nc.Write(append(head, payload...)); err != nil {
		c.t.Fatalf("frame of type %d: %v", kind, err)
	}
}

// read returns the next frame that comes within d.
func (c *http2Conn) read(d time.Duration) (kind, flags byte, payload []byte, err error) {
	c.nc.SetReadDeadline(time.Now().Add(d))
	var head [9]byte
	if _, err = io.ReadFull(c.nc, head[:]); err != nil {
		return 0, 0, nil, err
	}
	payload = make([]byte, binary.BigEndian.Uint32(append([]byte{0}, head[:3]...)))
	_, err = io.ReadFull(c.nc, payload)
	return head[3], head[4], payload, err
}

// The server must not treat its clients' probes as a flood and close their connections. By default
// gRPC allows one probe in five minutes.
func TestProbesOfAnIdleConnectionAreWelcome(t *testing.T) {
	t.Parallel()
	const keep = 400 * time.Millisecond
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.KeepaliveTime = keep }).started()
	c := dialHTTP2(t, b.addr())
	for n := range 6 {
		c.write(framePing, []byte{'p', 'r', 'o', 'b', 'e', 0, 0, byte(n)})
		for {
			kind, flags, payload, err := c.read(bound)
			if err != nil || kind == frameGoAway {
				t.Fatalf("probe %d: the server ends the connection: %q, %v", n, payload, err)
			}
			if kind == framePing && flags&1 != 0 {
				break
			}
		}
		time.Sleep(keep / 2) // the test is about the interval between probes
	}
}

// A power failure or a lost link leaves a connection half open. The server closes it when the peer
// does not answer a probe.
func TestHalfOpenConnectionIsEnded(t *testing.T) {
	t.Parallel()
	b := newNode(t, 2, func(c *Config, _ *recorder) {
		c.KeepaliveTime, c.KeepaliveTimeout = 2*time.Second, 2*time.Second // gRPC's server probes once a second at most
	}).started()
	c := dialHTTP2(t, b.addr())
	probed := false
	for {
		kind, flags, _, err := c.read(bound)
		if err != nil {
			if ne, ok := err.(net.Error); ok && ne.Timeout() || !probed {
				t.Fatalf("probed %v, not ended: %v", probed, err)
			}
			return
		}
		probed = probed || kind == framePing && flags&1 == 0 // the test does not answer
	}
}

// vanishing is a connection to a machine that can lose its power. From then on nothing arrives any
// more, and there is no error.
type vanishing struct {
	net.Conn
	gone *atomic.Bool
}

func (v vanishing) Write(b []byte) (int, error) {
	if v.gone.Load() {
		return len(b), nil
	}
	return v.Conn.Write(b)
}

// This is the other end of a half-open connection. A node whose peer has lost its power notices by
// its own probes. A call in progress outlives the session, so only gRPC's keepalive ends it before its timeout.
func TestAPeerThatVanishesIsNoticed(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	b := newNode(t, 2, func(c *Config, _ *recorder) { c.KeepaliveTime = time.Hour }).started()
	var gone atomic.Bool
	a := newNode(t, 1, func(c *Config, _ *recorder) {
		c.KeepaliveTime, c.KeepaliveTimeout = 10*time.Second, time.Second
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if gone.Load() {
				return nil, errors.New("no route to host")
			}
			nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return vanishing{nc, &gone}, nil
		}
	})
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	a.awaitUp(2)
	gone.Store(true)

	_, err := a.cl.Call(t.Context(), 2, 1, nil)
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a call ends with %v, want the failure of its connection", err)
	}

	poll.Until(t, bound, "the peer is known to be down", func() bool { return !a.cl.Connected(2) })
	// On a busy machine the peer may have been reported as down and up again before.
	poll.Until(t, bound, "raft hears of it", func() bool { return strings.HasSuffix(a.rec.history(), "up 2, down 2") })
}
