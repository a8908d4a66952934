package server

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// gate lets a client in that sends "open", and refuses one that sends "no". Everything else is sent
// back.
type gate struct{ *echo }

func (g gate) Connect(c auth.Connection) (Login, Begin, func(context.Context), func()) {
	_, begin, _, closed := g.echo.Connect(c)
	return func(_ context.Context, frame []byte) ([]byte, bool, error) {
		switch string(frame) {
		case "open":
			return []byte{}, true, nil
		case "no":
			return []byte("refused"), false, errors.New("not you")
		}
		return frame, false, nil
	}, begin, nil, closed
}

func sendFrame(t *testing.T, nc net.Conn, b string) {
	t.Helper()
	if _, err := nc.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)); err != nil {
		t.Fatal(err)
	}
}

func readAnswer(t *testing.T, nc net.Conn) string {
	t.Helper()
	nc.SetReadDeadline(time.Now().Add(time.Minute))
	var size [4]byte
	if _, err := io.ReadFull(nc, size[:]); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(nc, b); err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func readEnd(t *testing.T, nc net.Conn) {
	t.Helper()
	nc.SetReadDeadline(time.Now().Add(time.Minute))
	if n, err := nc.Read(make([]byte, 1)); n != 0 || err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%d bytes more, %v", n, err)
	}
}

func TestClientsLogInBeforeTheyMakeRequests(t *testing.T) {
	reg, open := gated(t, time.Minute)
	nc := open()
	for _, b := range []string{"", "x", strings.Repeat("y", 100<<10)} { // shorter than a request's header, and larger than a buffer
		sendFrame(t, nc, b)
		if got := readAnswer(t, nc); got != b {
			t.Errorf("%d bytes are answered with %d", len(b), len(got))
		}
	}
	sendFrame(t, nc, "open")
	readAnswer(t, nc)
	sendFrame(t, nc, "\x00\x00\x00\x00\x00\x00\x00\x07hello") // API 0, correlation id 7
	if got := readAnswer(t, nc); got != "\x00\x00\x00\x07hello" {
		t.Errorf("after the login: %q", got)
	}

	nc = open()
	sendFrame(t, nc, "no")
	if got := readAnswer(t, nc); got != "refused" {
		t.Errorf("%q", got)
	}
	readEnd(t, nc)

	nc = open()
	if _, err := nc.Write(binary.BigEndian.AppendUint32(nil, maxLoginFrame+1)); err != nil {
		t.Fatal(err)
	}
	readEnd(t, nc)

	if metric(t, reg, "connections_cut_total", cutLogin) != 1 || metric(t, reg, "connections_cut_total", cutBad) != 1 {
		t.Error("the reasons are not counted")
	}
}

// gated starts a server with a gate, and returns a function that connects to it.
func gated(t *testing.T, timeout time.Duration) (*prometheus.Registry, func() net.Conn) {
	t.Helper()
	reg := prometheus.NewRegistry()
	s, err := New(Config{Handler: gate{newEcho()}, Listeners: []ListenerConfig{{Name: "a", Addr: "127.0.0.1:0"}}, Registerer: reg, FirstTimeout: timeout})
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return reg, func() net.Conn {
		nc, err := net.Dial("tcp", s.Addr("a").String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { nc.Close() })
		return nc
	}
}

func TestALoginMustEndInTime(t *testing.T) {
	reg, open := gated(t, 100*time.Millisecond)
	nc := open()
	if _, err := nc.Write([]byte{0, 0, 0, 9, 1}); err != nil { // half a frame, and no more
		t.Fatal(err)
	}
	readEnd(t, nc)
	if metric(t, reg, "connections_cut_total", cutSilent) != 1 {
		t.Error("the reason is not counted")
	}
}

// Clients that send the beginning of a login and then nothing use up only the memory for logins.
// Others make requests and log in.
func TestSilentLoginsTakeNoMemoryFromOthers(t *testing.T) {
	s := start(t, gate{newEcho()}, func(c *Config) { c.MaxBytes = 1 << 20 })
	in := dial(t, s)
	sendFrame(t, in, "open")
	readAnswer(t, in)
	half := append(binary.BigEndian.AppendUint32(nil, maxLoginFrame), make([]byte, firstStepBytes)...)
	for range 20 {
		send(t, dial(t, s), half)
	}
	poll.Until(t, bound, "logins wait for their turn", func() bool { return s.logins.arriving.count("127.0.0.1", 0).Waiting() > 10 })
	if used := s.budget.InUse(); used != 0 {
		t.Errorf("they use %d bytes of the memory for requests", used)
	}
	body := make([]byte, 900<<10)
	send(t, in, request(0, 7, body))
	if corr, got := answer(t, in); corr != 7 || len(got) != len(body) {
		t.Errorf("request %d is answered with %d bytes", corr, len(got))
	}
	next := dial(t, s)
	sendFrame(t, next, "open")
	readAnswer(t, next)

	// Active Directory's ticket for a user with many groups exceeds smallFrame.
	elsewhere := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	kerberos, err := elsewhere.Dial("tcp", next.RemoteAddr().String())
	if err != nil {
		t.Skip("this system has only one loopback address")
	}
	defer kerberos.Close()

	sendFrame(t, kerberos, strings.Repeat("t", 70<<10))
	kerberos.SetReadDeadline(time.Now().Add(bound / 2))
	if _, err := kerberos.Read(make([]byte, 1)); err != nil {
		t.Errorf("a large ticket from another address gets no answer: %v", err)
	}
}

// Behind a load balancer all clients have one address. The stalled logins hold next to no memory.
func TestFourStalledLoginsKeepNoTicketOutBehindALoadBalancer(t *testing.T) {
	s := start(t, gate{newEcho()}, func(c *Config) { c.FirstTimeout = time.Minute })
	for range 4 {
		send(t, dial(t, s), binary.BigEndian.AppendUint32(nil, 12<<10))
	}
	poll.Until(t, bound, "the frames have begun", func() bool { return s.logins.large.InUse() >= 4*min(firstStepBytes, 12<<10) })

	innocent := dial(t, s)
	sendFrame(t, innocent, strings.Repeat("t", 12<<10))
	innocent.SetReadDeadline(time.Now().Add(bound / 2))
	if _, err := innocent.Read(make([]byte, 1)); err != nil {
		t.Errorf("a ticket of 12 kB gets no answer, with %d bytes of 4 MiB in use: %v", s.logins.large.InUse(), err)
	}
}
