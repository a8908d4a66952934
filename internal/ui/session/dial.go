package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/certs"
)

// A broker that hangs still accepts connections, because its kernel does. A client that waits for
// its answer may use up the time of the whole command. So a broker must answer the first request on
// each connection soon. If it does not, the client does not connect to it for a while, and asks
// another broker.

// answersWithin is the timeout for a broker's first answer on a connection. It doubles each time
// that the broker exceeds it, because some are only slow.
const answersWithin = 2 * time.Second

var errSilent = errors.New("it accepts connections, but does not answer")

// A node at its limit of connections closes a new one at once. A node that expects TLS, or does not
// expect it, closes the connection only after the client's first bytes. So a connection that sends
// nothing tells the two apart.

// turnedAwayWithin is how long a connection that sends nothing must stay open to count as accepted.
const turnedAwayWithin = 300 * time.Millisecond

var errTurnedAway error = connRejectedError{}

type connRejectedError struct{}

func (connRejectedError) Error() string {
	return "it closes new connections at once: the node has reached --max-connections or --max-connections-per-addr, or a proxy can't reach it"
}

// Temporary has the client repeat its request.
func (connRejectedError) Temporary() bool { return true }

// turnsAway reports whether addr closes a connection on which nothing was sent.
func turnsAway(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, answersWithin)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(turnedAwayWithin)) // fails only if conn is closed
	_, err = conn.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

// dialer connects to brokers. The zero value does so without TLS. It is safe for concurrent use.
type dialer struct {
	Secure *tls.Config
	// patience is the timeout for a broker's first answer. 0 stands for answersWithin.
	patience time.Duration

	mu     sync.Mutex
	silent map[string]silence   // by address
	failed map[string]string    // why each broker could not be reached, by address
	ends   map[string]time.Time // when the certificate of each broker expires, by address
}

// silence is the backoff state of a broker that did not respond in time: when to reconnect, and with which
// timeout.
type silence struct {
	patience time.Duration // the timeout for the first answer on the next connection
	until    time.Time     // before this time, no connection is attempted
}

// String lists the brokers that could not be reached, with the reasons.
func (d *dialer) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []string
	for _, addr := range slices.Sorted(maps.Keys(d.failed)) {
		out = append(out, addr+": "+d.failed[addr])
	}
	return strings.Join(out, "; ")
}

func (d *dialer) fail(addr string, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return // the command's time is over, which says nothing new about the broker
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failed == nil {
		d.failed = map[string]string{}
	}
	d.failed[addr] = reason(err)
}

// quickest probes all brokers concurrently, and moves the first that responds to the front of the list. The list is
// unchanged if no broker responds.
func (d *dialer) quickest(ctx context.Context, brokers []string) []string {
	answers := make(chan int, len(brokers))
	for i, addr := range brokers {
		go func() {
			if d.ask(ctx, addr) != nil {
				i = -1
			}
			answers <- i
		}()
	}
	for range brokers {
		if i := <-answers; i >= 0 {
			return append([]string{brokers[i]}, slices.Delete(slices.Clone(brokers), i, i+1)...)
		}
	}
	return brokers
}

// ask sends a broker an ApiVersions request, which needs no login, and waits for the answer.
func (d *dialer) ask(ctx context.Context, addr string) error {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(addr, "9092") // as the client does
	}
	conn, err := d.Dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("chronik")).AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 0))
	if err == nil {
		_ = conn.SetReadDeadline(time.Time{}) // this activates the deadline of firstAnswer
		_, err = io.ReadFull(conn, make([]byte, 4))
	}
	return err
}

// Dial implements kgo.Dialer.
func (d *dialer) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	defer func() {
		if err != nil {
			d.fail(addr, err)
		}
	}()
	s := d.of(addr)
	if time.Now().Before(s.until) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errSilent}
	}
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	plain := &net.Dialer{}
	if conn, err = plain.DialContext(ctx, network, addr); err != nil {
		return nil, err
	}
	c := &firstAnswer{Conn: conn, d: d, addr: addr, limit: time.Now().Add(s.patience)}
	if d.Secure == nil {
		return c, nil
	}
	secure := d.Secure.Clone()
	if secure.ServerName == "" {
		secure.ServerName, _, _ = net.SplitHostPort(addr)
	}
	t := tls.Client(c, secure)
	_ = c.SetReadDeadline(time.Time{}) // the handshake waits for the broker as well
	if err := t.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); rejected {
			// The client asks another broker only after a net.OpError. With the operation "dial" it would also keep
			// retrying a request that only this broker can serve, and hide the reason.
			err = &net.OpError{Op: "handshake with", Addr: conn.RemoteAddr(), Err: err}
		}
		return nil, err
	}

	state := t.ConnectionState()
	expiry := certs.ChainExpiry(state.PeerCertificates[0], slices.Concat(state.VerifiedChains...))

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ends == nil {
		d.ends = map[string]time.Time{}
	}
	d.ends[addr] = expiry.At
	return t, nil
}

// Certificates returns the expiry times of the certificate chains of the brokers that the client has connected to,
// by address.
func (d *dialer) Certificates() map[string]time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.ends)
}

// DialTimeout bounds the time to connect, with the handshake of TLS.
const DialTimeout = 5 * time.Second

// of returns the backoff state of the broker at addr.
func (d *dialer) of(addr string) silence {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s, ok := d.silent[addr]; ok {
		return s
	}
	return silence{patience: cmp.Or(d.patience, answersWithin)}
}

// note records that a broker has not answered in time.
func (d *dialer) note(addr string) {
	d.fail(addr, errSilent)
	s := d.of(addr)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.silent == nil {
		d.silent = map[string]silence{}
	}
	d.silent[addr] = silence{patience: min(2*s.patience, time.Minute), until: time.Now().Add(s.patience)}
}

// firstAnswer is a connection on which reads fail at limit if the broker has sent nothing until
// then.
type firstAnswer struct {
	net.Conn
	d        *dialer
	addr     string
	limit    time.Time
	answered atomic.Bool
	wanted   atomic.Int64 // the deadline that the client has set, in nanoseconds since 1970; 0: none
}

// SetReadDeadline implements net.Conn.
func (c *firstAnswer) SetReadDeadline(t time.Time) error {
	c.wanted.Store(0)
	if !t.IsZero() {
		c.wanted.Store(t.UnixNano())
	}
	if !c.answered.Load() && (t.IsZero() || t.After(c.limit)) {
		t = c.limit
	}
	return c.Conn.SetReadDeadline(t)
}

// Read implements net.Conn.
func (c *firstAnswer) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.answered.Load() {
		return n, err
	}
	if n > 0 {
		c.answered.Store(true)
		var t time.Time
		if at := c.wanted.Load(); at != 0 {
			t = time.Unix(0, at)
		}
		return n, errors.Join(err, c.Conn.SetReadDeadline(t))
	}
	if (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) && turnsAway(c.RemoteAddr().String()) {
		c.d.fail(c.addr, errTurnedAway)
		return n, &net.OpError{Op: "dial", Net: "tcp", Err: errTurnedAway}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && !time.Now().Before(c.limit) {
		c.d.note(c.addr)
		return n, &net.OpError{Op: "dial", Net: "tcp", Err: errSilent} // as if it had not been reached, so that the client asks another broker
	}
	return n, err
}
