package server

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// throttling makes every client wait before its second request, until the connection ends or the
// server stops.
type throttling struct{ *echo }

func (h throttling) Connect(c auth.Connection) (Login, Begin, func(context.Context), func()) {
	login, begin, _, closed := h.echo.Connect(c)
	return login, begin, func(ctx context.Context) {
		if h.begun.Load() > 0 {
			select {
			case <-ctx.Done():
			case <-h.release: // the server stops
			}
		}
	}, closed
}

// While a client has to wait for its quota, its connection is not read. The server still notices
// that the client has closed the connection. It handles the requests that were sent before, and
// frees everything.
func TestAThrottledConnectionEndsWithItsClient(t *testing.T) {
	t.Parallel()
	e := newEcho()
	s := start(t, throttling{e}, nil)
	nc := dial(t, s)
	for i := range int32(3) {
		send(t, nc, request(0, i, make([]byte, 1000)))
	}
	answer(t, nc) // a client that has not read everything resets the connection, and what it had sent is lost
	nc.Close()
	poll.Until(t, bound, "the others, and the end", func() bool { return e.begun.Load() == 3 && e.closed.Load() == 1 && s.Connections() == 0 })
}

// The server can't notice a closed connection if the client had sent more than the socket buffers
// hold. Such connections must not keep new ones from the same address out.
func TestThrottledConnectionsMakeRoomForOthers(t *testing.T) {
	t.Parallel()
	e := newEcho()
	reg := prometheus.NewRegistry()
	s := start(t, throttling{e}, func(c *Config) { c.MaxConnectionsPerAddr, c.Registerer, c.throttledChecks = 2, reg, 1 })
	e.begun.Store(1) // all clients wait
	for range 2 {
		nc := dial(t, s)
		go func() { _, _ = nc.Write(request(0, 0, make([]byte, 50<<20))) }()
	}
	poll.Until(t, bound, "both are served", func() bool { return s.Connections() == 2 })
	poll.Until(t, bound, "they have waited for long", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		yielding := 0
		for c := range s.conns {
			if c.evictable.Load() {
				yielding++
			}
		}
		return yielding == 2
	})
	dial(t, s)
	poll.Until(t, bound, "another has the place of one of them", func() bool {
		return metric(t, reg, "connections_cut_total", cutQuota) == 1 && metric(t, reg, "connections_accepted_total", "") == 3 && s.Connections() == 2
	})
}

// Without others that need its place, such a connection ends when it has waited for as long as a
// connection may be idle.
func TestAThrottledConnectionEndsAfterTheIdleTimeout(t *testing.T) {
	e := newEcho()
	reg := prometheus.NewRegistry()
	s := start(t, throttling{e}, func(c *Config) { c.IdleTimeout, c.Registerer = time.Second, reg })
	e.begun.Store(1) // all clients wait
	nc := dial(t, s)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = nc.Write(request(0, 0, make([]byte, 50<<20)))
	}()
	poll.Until(t, bound, "the end", func() bool { return metric(t, reg, "connections_cut_total", cutIdle) == 1 && s.Connections() == 0 })
	<-sent
}

// The same while the connection has as many requests in flight as it may have.
func TestAConnectionWithTooManyRequestsEndsWithItsClient(t *testing.T) {
	t.Parallel()
	e := newEcho()
	s := start(t, e, func(c *Config) { c.MaxInFlight = 4 })
	nc := dial(t, s)
	for i := range int32(50) {
		send(t, nc, request(1, i, nil))
	}
	poll.Until(t, bound, "as many as may be", func() bool { return e.begun.Load() >= 4 })
	nc.Close()
	poll.Until(t, bound, "all have been read, and ended", func() bool { return e.begun.Load() == 50 && e.closed.Load() == 1 && s.Connections() == 0 })
}
