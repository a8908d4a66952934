package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// metric returns the value of a gauge or a counter, of the given reason if it has that label.
func metric(t testing.TB, reg *prometheus.Registry, name, reason string) float64 {
	t.Helper()
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.GetName() != "chronik_server_"+name {
			continue
		}
		for _, m := range f.Metric {
			if reason == "" || len(m.Label) > 0 && m.Label[0].GetValue() == reason {
				return m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	t.Fatalf("no metric %s{%s}", name, reason)
	return 0
}

// Refused and closed connections are counted by reason, and the highest number of connections of
// one address is remembered.
func TestLimitsAreCounted(t *testing.T) {
	withLongerLimits(t, 50*time.Millisecond, testLimitsAreCounted)
}

func testLimitsAreCounted(t testing.TB, unit time.Duration) {
	reg := prometheus.NewRegistry()
	e := newEcho()
	s := start(t, e, func(c *Config) {
		c.Registerer, c.MaxConnectionsPerAddr = reg, 3
		c.IOTimeout, c.IdleTimeout, c.FirstTimeout = 3*unit, 6*unit, 2*unit
	})
	silent := dial(t, s)
	slow := dial(t, s)
	send(t, slow, []byte{0, 0})
	idle := dial(t, s)
	send(t, idle, request(0, 1, nil))
	answer(t, idle)
	poll.Until(t, bound, "three are in", func() bool { return metric(t, reg, "connections_accepted_total", "") == 3 })
	closedInTime(t, dial(t, s))
	for _, nc := range []net.Conn{silent, slow, idle} {
		closedInTime(t, nc)
	}
	bad := dial(t, s)
	send(t, bad, []byte{0xff, 0xff, 0xff, 0xff})
	closedInTime(t, bad)
	poll.Until(t, bound, "all are counted", func() bool {
		return metric(t, reg, "connections_refused_total", refusedAddr) == 1 && metric(t, reg, "connections_cut_total", cutSilent) == 1 &&
			metric(t, reg, "connections_cut_total", cutSlowFrame) == 1 && metric(t, reg, "connections_cut_total", cutIdle) == 1 &&
			metric(t, reg, "connections_cut_total", cutBad) == 1 && metric(t, reg, "connections", "") == 0
	})
	if peak := metric(t, reg, "connections_per_address_peak", ""); peak != 3 {
		t.Errorf("a peak of %v connections from one address", peak)
	}
}

// While memory is short, a client that does not read is disconnected within a few seconds,
// long before its time is over. A client that reads slowly is not.
func TestWhoDoesNotReadIsCutFirstWhenMemoryIsShort(t *testing.T) {
	withLongerLimits(t, 250*time.Millisecond, func(a testing.TB, unit time.Duration) { testWhoDoesNotReadIsCutFirst(t, a, unit) })
}

// testWhoDoesNotReadIsCutFirst fails a if the client that reads was too slow, and t for everything
// else.
func testWhoDoesNotReadIsCutFirst(t *testing.T, a testing.TB, unit time.Duration) {
	const size = 32 << 20 // more than the sockets' buffers
	reg := prometheus.NewRegistry()
	s := start(t, newEcho(), func(c *Config) {
		c.Registerer, c.MaxResponseBytes, c.IOTimeout = reg, 2*size+100, time.Minute
		c.writeStep, c.MinRate = unit, int64(64<<10/unit.Seconds()) // 64 KiB in each step
	})
	get := request(2, 1, binary.BigEndian.AppendUint32(nil, size))
	reader := dial(t, s)
	send(t, reader, get)
	var wg sync.WaitGroup
	defer wg.Wait()
	got, gone := make(chan error, 1), make(chan struct{})
	wg.Go(func() {
		buf := make([]byte, 64<<10)
		for left := size + 8; left > 0; {
			reader.SetReadDeadline(time.Now().Add(bound))
			n, err := io.ReadFull(reader, buf[:min(len(buf), left)])
			if err != nil {
				got <- err
				return
			}
			left -= n
			select {
			case <-gone: // the rest can be read fast
			case <-time.After(unit / 50): // a slow client, which reads about 3 MiB in each step
			}
		}
		got <- nil
	})
	poll.Until(t, bound, "the first is being written", func() bool { return s.responses.Load() >= size })
	deaf := dial(t, s)
	send(t, deaf, get)
	poll.Until(t, bound, "the client that does not read is disconnected", func() bool { return metric(t, reg, "connections_cut_total", cutSlowReader) == 1 })
	close(gone)
	if err := <-got; err != nil {
		a.Fatalf("the client that reads: %v", err)
	}
	poll.Until(t, bound, "nothing is held", func() bool { return s.responses.Load() == 0 })
}

// An answer that there is no memory for is dropped, and its connection is closed. Other clients are
// served.
func TestResponsesBeyondTheLimitAreDropped(t *testing.T) {
	const size = 32 << 20
	reg := prometheus.NewRegistry()
	s := start(t, newEcho(), func(c *Config) {
		c.Registerer, c.MaxResponseBytes, c.MinRate, c.writeStep = reg, size+size/2, 1, time.Hour // no client is disconnected because it is slow
	})
	get := request(2, 1, binary.BigEndian.AppendUint32(nil, size))
	one, two := dial(t, s), dial(t, s)
	send(t, one, get)
	poll.Until(t, bound, "the first is being written", func() bool { return s.responses.Load() >= size })
	send(t, two, get)
	closedInTime(t, two)
	poll.Until(t, bound, "counted", func() bool { return metric(t, reg, "connections_cut_total", cutMemory) == 1 })
	three := dial(t, s)
	send(t, three, request(0, 7, []byte("small")))
	if corr, _ := answer(t, three); corr != 7 {
		t.Error("a small answer is not given")
	}
	one.Close()
}

// scarce is a listener of a process that has no file descriptors left for a while.
type scarce struct {
	net.Listener
	mu   sync.Mutex
	fail int
}

func (l *scarce) Accept() (net.Conn, error) {
	l.mu.Lock()
	fail := l.fail > 0
	l.fail--
	l.mu.Unlock()
	if fail {
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return l.Listener.Accept()
}

func TestAcceptSurvivesRunningOutOfDescriptors(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, newEcho(), nil)
	s.mu.Lock()
	l := &boundListener{ListenerConfig{Name: "more"}, &scarce{Listener: ln, fail: 4}}
	s.listeners = append(s.listeners, l)
	s.mu.Unlock()
	s.wg.Add(1)
	go s.accept(l)
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	send(t, nc, request(0, 5, nil))
	if corr, _ := answer(t, nc); corr != 5 {
		t.Error("not served")
	}
}

// A connection has two goroutines, however many requests its client sends without waiting.
func TestGoroutinesOfAConnectionAreBounded(t *testing.T) {
	e := newEcho()
	s := start(t, e, nil)
	before := runtime.NumGoroutine()
	const conns, each = 20, 200
	for range conns {
		nc := dial(t, s)
		var all []byte
		for i := range int32(each) {
			all = append(all, request(1, i, nil)...)
		}
		send(t, nc, all)
	}
	poll.Until(t, bound, "all connections have requests in flight", func() bool {
		return s.Connections() == conns && e.parked.Load() == conns && e.begun.Load() >= 128*conns
	})
	poll.Until(t, bound, "connections have two goroutines each", func() bool { return runtime.NumGoroutine()-before <= 2*conns+2 })
	e.Drain()
}

type overloaded struct{ error }

func (overloaded) Overloaded() bool { return true }

type loggedOut struct{ error }

func (loggedOut) LoggedOut() bool { return true }

// refusing refuses every request.
type refusing struct {
	*echo
	err error
}

func (r refusing) Connect(c auth.Connection) (Login, Begin, func(context.Context), func()) {
	_, _, _, closed := r.echo.Connect(c)
	return nil, func(context.Context, int16, int16, []byte) (Finish, bool, error) {
		return nil, false, r.err
	}, nil, closed
}

func TestValidRequestsAreNoBadOnes(t *testing.T) {
	for reason, err := range map[string]error{
		cutMemory: overloaded{errors.New("no memory")},
		cutLogin:  fmt.Errorf("%w", loggedOut{errors.New("too late")}),
	} {
		reg := prometheus.NewRegistry()
		s := start(t, refusing{newEcho(), err}, func(c *Config) { c.Registerer = reg })
		nc := dial(t, s)
		send(t, nc, request(0, 1, nil))
		closedInTime(t, nc)
		poll.Until(t, bound, "counted", func() bool { return metric(t, reg, "connections_cut_total", reason) == 1 })
		if n := metric(t, reg, "bad_requests_total", ""); n != 0 {
			t.Errorf("%s: %v bad requests", reason, n)
		}
	}
}
