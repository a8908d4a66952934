package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// named remembers who connects.
type named struct {
	Handler
	last atomic.Pointer[auth.Connection]
}

func (n *named) Connect(c auth.Connection) (Login, Begin, func(context.Context), func()) {
	n.last.Store(&c)
	return n.Handler.Connect(c)
}

// startTLS starts a server whose listener k speaks TLS, with the certificates in dir.
func startTLS(t testing.TB, dir string, who certs.ClientAuth, h Handler, edit func(*Config)) (*Server, *certs.Store, *lines) {
	t.Helper()
	store, err := certs.Open(dir, certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	rules, err := certs.ParseRules("RULE:^(CN=a.*)$/$1/")
	if err != nil {
		t.Fatal(err)
	}
	logged := &lines{}
	s := start(t, h, func(c *Config) {
		c.Logger, c.ExplainTLS = slog.New(logged), certs.Explain
		c.Listeners[0].TLS, c.Listeners[0].Protocol = store.Server(who), config.SSL
		c.Listeners[0].ClientName = func(c *x509.Certificate) (string, error) {
			name, err := certs.Subject(c.RawSubject)
			if err != nil {
				return "", err
			}
			return rules.Name(name)
		}
		if edit != nil {
			edit(c)
		}
	})
	return s, store, logged
}

func dialTLS(t testing.TB, s *Server, cfg *tls.Config) *tls.Conn {
	t.Helper()
	nc := tls.Client(dial(t, s), cfg)
	if err := nc.Handshake(); err != nil {
		t.Fatal(err)
	}
	return nc
}

func TestAnswersOverTLS(t *testing.T) {
	ca := certstest.New(t, "ca")
	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data := bytes.Repeat([]byte("0123456789abcdef!"), 300_000)
	if _, err := f.WriteAt(data, 0); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		parts []payload.Part
		want  []byte
	}{
		{"small", []payload.Part{{Bytes: []byte("a")}, {Bytes: []byte("b")}}, []byte("ab")},
		{"memory", []payload.Part{{Bytes: []byte("a")}, {Bytes: data}, {Bytes: []byte("b")}}, append(append([]byte("a"), data...), 'b')},
		{"file", []payload.Part{{Bytes: []byte("a")}, inFile(f, 1, int64(len(data)-1)), {Bytes: data[:70_000]}},
			append(append([]byte("a"), data[1:]...), data[:70_000]...)},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			h := &named{Handler: &fromFiles{echo: newEcho(), parts: c.parts}}
			s, _, _ := startTLS(t, ca.Dir(1), certs.Requested, h, nil)
			client := ca.ClientConfig("alice", time.Hour)
			client.MinVersion, client.MaxVersion = version, version
			nc := dialTLS(t, s, client)
			for i := range int32(3) {
				send(t, nc, request(7, i, nil))
			}
			for i := range int32(3) {
				if corr, got := answer(t, nc); corr != i || !bytes.Equal(got, c.want) {
					t.Fatalf("%s, TLS %x, answer %d: %d bytes, want %d", c.name, version, corr, len(got), len(c.want))
				}
			}
			if who := h.last.Load(); who.Certificate != "CN=alice" || who.Protocol != config.SSL ||
				who.Listener != "k" || who.Remote.String() != nc.LocalAddr().String() {
				t.Errorf("the handler was told %+v", who)
			}
		}
	}
}

// Each protocol on the wrong port ends the connection in order, without a byte that the client
// could misread, and the log says what to do.
func TestTheWrongProtocolIsNamedInTheLog(t *testing.T) {
	ca := certstest.New(t, "ca")
	s, _, logged := startTLS(t, ca.Dir(1), certs.NoCertificate, newEcho(), nil)
	nc := dial(t, s)
	send(t, nc, request(apiVersions, 1, []byte("hello")))
	_ = nc.SetReadDeadline(time.Now().Add(bound))
	if got, err := io.ReadAll(nc); len(got) > 0 || err != nil {
		t.Errorf("a plaintext client reads %x, %v", got, err)
	}
	poll.Until(t, bound, "the log names the cause", func() bool {
		return strings.Contains(strings.Join(logged.all(), "\n"), "set the client's security.protocol to SSL")
	})

	logged = &lines{}
	s = start(t, newEcho(), func(c *Config) { c.Logger, c.MaxFrameBytes = slog.New(logged), 1<<30 })
	if err := tls.Client(dial(t, s), ca.ClientConfig("", 0)).Handshake(); err == nil {
		t.Error("a TLS connection without TLS")
	}
	poll.Until(t, bound, "the log names the cause", func() bool {
		return strings.Contains(strings.Join(logged.all(), "\n"), "set the client's security.protocol to PLAINTEXT")
	})
}

func TestRefusedCertificates(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	ca, foreign := certstest.New(t, "ours"), certstest.New(t, "theirs")
	h := newEcho()
	s, _, logged := startTLS(t, ca.Dir(1), certs.Required, h, nil)
	stranger := foreign.ClientConfig("alice", time.Hour)
	stranger.RootCAs = ca.ClientConfig("", 0).RootCAs
	shown := stranger.Certificates[0] // by itself, Go shows only certificates of authorities that the server names
	stranger.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown, nil }
	for _, c := range []struct {
		name   string
		client *tls.Config
		log    string
	}{
		{"none", ca.ClientConfig("", 0), "didn't provide a certificate"},
		{"expired", ca.ClientConfig("alice", -time.Minute), "renew it, or set this machine's clock"},
		{"foreign", stranger, `which "theirs" has issued, is not signed by any CA in ca.crt`},
		{"untrusting", foreign.ClientConfig("", 0), "does it trust the issuer of node.crt"},
		{"without a name", ca.ClientConfig("refused", time.Hour), "no rule matches the certificate's subject: CN=refused"},
	} {
		poll.Until(t, bound, c.name+" is logged", func() bool { // which happens once a second at most
			nc := tls.Client(dial(t, s), c.client)
			if nc.Handshake() == nil {
				closedInTime(t, nc) // with TLS 1.3 a client learns at its first read that it was refused
			}
			return strings.Contains(strings.Join(logged.all(), "\n"), c.log)
		})
	}
	if n := h.closed.Load(); n != 0 {
		t.Errorf("the handler has seen %d of them", n)
	}
}

// The node learns of a revocation just after it has accepted the certificate of a new connection.
func TestACertificateIsRevokedWhileItsClientConnects(t *testing.T) {
	ca := certstest.New(t, "ca")
	var server atomic.Pointer[Server]
	var revoked atomic.Bool
	s, _, _ := startTLS(t, ca.Dir(1), certs.Required, newEcho(), func(c *Config) {
		c.Listeners[0].ClientName = func(*x509.Certificate) (string, error) {
			if revoked.Swap(true) {
				return "", errors.New("revoked")
			}
			server.Load().CheckCertificates()
			return "alice", nil
		}
	})
	server.Store(s)
	nc := dialTLS(t, s, ca.ClientConfig("alice", time.Hour))
	_, _ = nc.Write(request(0, 1, nil)) // the connection may be closed already
	closedInTime(t, nc)
}

// A certificate that was replaced is used by the next connection. Those that are open go on.
func TestAReplacedCertificateNeedsNoRestart(t *testing.T) {
	ca, next := certstest.New(t, "ca"), certstest.New(t, "next")
	dir := ca.Dir(1)
	s, store, _ := startTLS(t, dir, certs.NoCertificate, newEcho(), nil)
	before := dialTLS(t, s, ca.ClientConfig("", 0))
	next.Renew(dir, 1, time.Hour, next)
	if err := store.Reload(); err != nil {
		t.Fatal(err)
	}
	after := dialTLS(t, s, next.ClientConfig("", 0))
	for _, nc := range []net.Conn{before, after} {
		send(t, nc, request(0, 5, []byte("x")))
		if corr, _ := answer(t, nc); corr != 5 {
			t.Errorf("answer %d", corr)
		}
	}
	ca.Renew(dir, 1, -time.Minute, ca)
	if err := store.Reload(); err == nil {
		t.Error("an expired certificate is taken")
	}
	dialTLS(t, s, next.ClientConfig("", 0))
}

// A write over TLS takes as long as its client needs. A client that does not read is disconnected
// when others need the memory.
func TestSlowReadersOverTLS(t *testing.T) {
	t.Parallel()
	withLongerLimits(t, 250*time.Millisecond, func(a testing.TB, unit time.Duration) {
		const size = 32 << 20
		ca := certstest.New(t, "ca")
		reg := prometheus.NewRegistry()
		s, _, _ := startTLS(t, ca.Dir(1), certs.NoCertificate, newEcho(), func(c *Config) {
			c.Registerer, c.MaxResponseBytes, c.IOTimeout = reg, 2*size+100, time.Minute
			c.writeStep, c.MinRate = unit, int64(64<<10/unit.Seconds())
		})
		get := request(2, 1, binary.BigEndian.AppendUint32(nil, size))
		reader, deaf := dialTLS(t, s, ca.ClientConfig("", 0)), dialTLS(t, s, ca.ClientConfig("", 0))
		send(t, reader, get)
		poll.Until(t, bound, "the first is being written", func() bool { return s.responses.Load() >= size })
		send(t, deaf, get)
		buf := make([]byte, 64<<10)
		for left := size + 8; left > 0; {
			_ = reader.SetReadDeadline(time.Now().Add(bound))
			n, err := io.ReadFull(reader, buf[:min(len(buf), left)])
			if err != nil {
				a.Fatalf("the client that reads: %v", err)
			}
			if left -= n; metric(t, reg, "connections_cut_total", cutSlowReader) == 0 {
				<-time.After(unit / 50) // a slow client, which reads about 3 MiB in each step
			}
		}
		poll.Until(t, bound, "the client that does not read is disconnected", func() bool {
			return metric(t, reg, "connections_cut_total", cutSlowReader) == 1
		})
		poll.Until(t, bound, "nothing is held", func() bool { return s.responses.Load() == 0 })
	})
}

// A client that sends nothing, or half of a handshake, is disconnected in time. A stopping server
// resets clients without a request.
func TestTLSConnectionsAreBounded(t *testing.T) {
	ca := certstest.New(t, "ca")
	s, _, _ := startTLS(t, ca.Dir(1), certs.NoCertificate, newEcho(), func(c *Config) { c.FirstTimeout, c.IOTimeout = 50*time.Millisecond, 50*time.Millisecond })
	half := dial(t, s)
	_, _ = half.Write([]byte{recordHandshake, recordVersion, 1, 0}) // it may be cut already
	closedInTime(t, half)
	closedInTime(t, dial(t, s))

	s, _, _ = startTLS(t, ca.Dir(1), certs.NoCertificate, newEcho(), nil)
	raw := dial(t, s)
	greeted := tls.Client(raw, ca.ClientConfig("", 0))
	if err := greeted.Handshake(); err != nil {
		t.Fatal(err)
	}
	send(t, greeted, request(apiVersions, 1, []byte("one")))
	if corr, _ := answer(t, greeted); corr != 1 {
		t.Fatalf("answered %d", corr)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = raw.SetReadDeadline(time.Now().Add(bound))
	if _, err := io.Copy(io.Discard, raw); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after a stop: %v", err)
	}
}

// corked keeps the bytes that are written after cork, and sends them in one piece when it closes.
type corked struct {
	net.Conn
	cork bool
	kept []byte
}

func (c *corked) Write(p []byte) (int, error) {
	if !c.cork {
		return c.Conn.Write(p)
	}
	c.kept = append(c.kept, p...)
	return len(p), nil
}

func (c *corked) Close() error {
	_ = c.Conn.SetWriteDeadline(time.Time{}) // TLS has set it to now
	if _, err := c.Conn.Write(c.kept); err != nil {
		return err
	}
	return c.Conn.(*net.TCPConn).CloseWrite()
}

// A producer with acks=0 closes its connection right after its last request. TLS 1.2 then returns
// that request and the end of the stream from the same read.
func TestTheLastRequestBeforeTheEndOfTLSIsBegun(t *testing.T) {
	ca := certstest.New(t, "ca")
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for _, size := range []int{100, ioBufferBytes + 100, 3 * ioBufferBytes} {
			h := newEcho()
			s, _, _ := startTLS(t, ca.Dir(1), certs.NoCertificate, h, nil)
			client := ca.ClientConfig("", 0)
			client.MinVersion, client.MaxVersion = version, version
			socket := &corked{Conn: dial(t, s)}
			nc := tls.Client(socket, client)
			send(t, nc, request(0, 1, nil))
			answer(t, nc)
			socket.cork = true
			send(t, nc, request(0, 2, make([]byte, size)))
			if err := nc.Close(); err != nil {
				t.Fatal(err)
			}
			poll.Until(t, bound, "the connection ends", func() bool { return h.closed.Load() == 1 })
			if n := h.begun.Load(); n != 2 {
				t.Errorf("TLS %x, %d bytes: %d of 2 requests were begun", version, size, n)
			}
		}
	}
}
