package server

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// secured is the TLS layer of a connection, between the parts that read and write frames and the
// socket.
type secured struct {
	*tls.Conn
	below *ciphertext
}

func newSecured(o *output, socket net.Conn, cfg *tls.Config) *secured {
	below := &ciphertext{Conn: socket, o: o}
	return &secured{Conn: tls.Server(below, cfg), below: below}
}

// firstRead is how much of a client's first bytes is read before they are known to be TLS.
const firstRead = 1 << 10

// errPlaintext says that a client does not speak TLS. The connection ends without an alert, because
// a Java client reads that as a frame of several hundred megabytes (KAFKA-4090).
var errPlaintext = errors.New("the client does not speak TLS, and this listener does: " +
	"set the client's security.protocol to SSL or SASL_SSL, or connect it to another listener")

// handshake waits for the client's first bytes, and makes the TLS connection.
func (c *conn) handshake() error {
	t, s := c.tls, c.server
	c.setDeadline(time.Now().Add(min(s.cfg.IdleTimeout, s.cfg.FirstTimeout)))
	first := make([]byte, firstRead)
	n, err := t.below.Conn.Read(first)
	if n == 0 {
		if errors.Is(err, os.ErrDeadlineExceeded) && !c.draining.Load() {
			return &cutError{cutSilent, err}
		}
		return err
	}
	if first[0] != recordHandshake {
		s.metrics.badRequests.Inc()
		return &cutError{cutTLS, errPlaintext}
	}
	t.below.first = first[:n]
	c.setDeadline(time.Now().Add(s.cfg.IOTimeout))
	t.below.begin(time.Now().Add(s.cfg.IOTimeout), false)
	if err := t.Handshake(); err != nil {
		if c.draining.Load() || errors.Is(err, io.EOF) {
			return err
		}
		var theirs *net.OpError // the client refuses this node, or a time limit was exceeded
		if errors.As(err, &theirs) {
			return &cutError{cutTLS, s.explain(err)}
		}
		return c.refuse(s.explain(err))
	}
	c.deadline = time.Time{}
	return t.below.finish()
}

// refuse returns the error that ends the connection of a client because of its certificate.
func (c *conn) refuse(why error) error {
	if c.server.cfg.Refused != nil {
		c.server.cfg.Refused(c.socket.RemoteAddr(), c.listener.cfg.Name, why)
		why = loggedError{why}
	}
	return &cutError{cutTLS, why}
}

func (s *Server) explain(err error) error {
	if s.cfg.ExplainTLS == nil {
		return err
	}
	return s.cfg.ExplainTLS(err)
}

// describe returns the description of the connection that the handler gets.
func (c *conn) describe() (auth.Connection, error) {
	l := &c.listener.cfg
	out := auth.Connection{Listener: l.Name, Protocol: l.Protocol, Local: c.socket.LocalAddr(), Remote: c.socket.RemoteAddr()}
	out.Socket = c
	out.Holder = c.holder
	if c.tls == nil {
		return out, nil
	}
	if shown := c.tls.ConnectionState().PeerCertificates; len(shown) > 0 {
		c.certificate.Store(shown[0]) // first, so that CheckCertificates can't miss an accepted one
		name, err := l.ClientName(shown[0])
		if err != nil {
			return out, c.refuse(err)
		}
		out.Certificate = name
	}
	return out, nil
}

// CheckCertificates closes the connections of clients whose certificates ListenerConfig.ClientName no longer accepts.
func (s *Server) CheckCertificates() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.tls == nil {
			continue
		}
		if shown := c.certificate.Load(); shown != nil {
			if _, err := c.listener.cfg.ClientName(shown); err != nil {
				c.cancel()
				c.socket.Close()
			}
		}
	}
}

// The first bytes of a TLS connection: a handshake record of version 3.x.
const (
	recordHandshake = 0x16
	recordVersion   = 0x03
)

// errTLS says that a client speaks TLS on a listener without it. Read as a frame's size prefix, the first bytes of a
// TLS handshake are 369,295,616.
var errTLS = fmt.Errorf("%w: the client speaks TLS, and this listener does not: "+
	"set the client's security.protocol to PLAINTEXT or SASL_PLAINTEXT, or connect it to another listener", ErrFrame)

// ciphertext wraps the socket under a tls.Conn. A tls.Conn fails permanently once a write has timed out, so ciphertext
// handles the write deadlines itself: its Write returns only when everything is written, or when the connection must be
// closed.
type ciphertext struct {
	net.Conn
	o     *output
	first []byte // read before the handshake

	mu     sync.Mutex    // a tls.Conn may write during a read: alerts, and replies to key updates
	end    time.Time     // the deadline of the current response, or of the handshake; zero between them
	failed error         // the error of a failed write; nothing is written after it
	gather *bufio.Writer // buffers the 16 KiB TLS records of a large response; nil otherwise
}

// Read implements net.Conn.
func (t *ciphertext) Read(p []byte) (int, error) {
	if len(t.first) > 0 {
		n := copy(p, t.first)
		if t.first = t.first[n:]; len(t.first) == 0 {
			t.first = nil
		}
		return n, nil
	}
	return t.Conn.Read(p)
}

// Write implements net.Conn.
func (t *ciphertext) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gather != nil {
		return t.gather.Write(p)
	}
	return t.write(p)
}

// begin sets the deadline of all writes until finish is called. If large is set, their TLS records are buffered and
// written several at a time.
func (t *ciphertext) begin(end time.Time, large bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.end = end
	if large {
		t.gather = gatherer(socketWriter{t})
	}
}

// finish flushes the buffered TLS records, and removes the deadline.
func (t *ciphertext) finish() (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gather != nil {
		err = t.gather.Flush()
		release(t.gather)
		t.gather = nil
	}
	t.end = time.Time{}
	return err
}

// write writes p to the socket, as fast as the client reads. The caller holds mu.
func (t *ciphertext) write(p []byte) (n int, err error) {
	if t.failed != nil {
		return 0, t.failed
	}

	end := t.end
	if end.IsZero() {
		// This is an alert, or a reply to a key update. If a response has filled the socket, the kernel may not wake
		// the writer within a step although the client reads, so there is a second attempt.
		end = time.Now().Add(2 * t.o.server.cfg.writeStep)
	}

	for n < len(p) {
		now := time.Now()
		_ = t.Conn.SetWriteDeadline(minTime(end, now.Add(t.o.server.cfg.writeStep)))
		m, werr := t.Conn.Write(p[n:])
		n += m
		t.o.rate.note(&t.o.server.cfg, int64(m), time.Since(now))
		if werr == nil {
			continue
		}

		if err = t.o.checkStalled(end, werr); err != nil {
			t.failed = err
			return n, err
		}
	}
	return n, nil
}

// SetWriteDeadline implements net.Conn. write has its own deadlines.
func (t *ciphertext) SetWriteDeadline(time.Time) error { return nil }

// SetDeadline implements net.Conn.
func (t *ciphertext) SetDeadline(d time.Time) error { return t.Conn.SetReadDeadline(d) }

// gathered is how many encrypted bytes are written at a time: one piece of a response, and the overhead of its TLS
// records.
const gathered = payload.PieceBytes + 2<<10

// tlsRecordBytes is the most that one TLS record carries (RFC 8446, section 5.1).
const tlsRecordBytes = 16 << 10

var gatherers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, gathered) }}

func gatherer(w io.Writer) *bufio.Writer {
	g := gatherers.Get().(*bufio.Writer)
	g.Reset(w)
	return g
}

func release(g *bufio.Writer) {
	g.Reset(nil)
	gatherers.Put(g)
}

// socketWriter writes to the socket of a ciphertext directly, bypassing its gather buffer.
type socketWriter struct{ t *ciphertext }

func (w socketWriter) Write(p []byte) (int, error) { return w.t.write(p) }

// writeSecured writes parts, an answer of size bytes, through TLS. It encrypts one piece at a time, and holds only that
// ciphertext while it waits for the client.
func (o *output) writeSecured(size int) error {
	o.deadline = time.Now().Add(o.server.ioTime(size))
	for len(o.parts) > 0 {
		plain, err := o.nextPlaintext()
		if err != nil {
			return err
		}

		t := o.tls.below
		t.begin(o.deadline, len(plain) > tlsRecordBytes)
		_, err = o.tls.Write(plain)
		o.releasePiece()

		flushErr := t.finish()
		if err := cmp.Or(err, flushErr); err != nil {
			return err
		}
		o.server.metrics.bytesOut.Add(float64(len(plain)))
	}
	return nil
}

// nextPlaintext removes up to a piece from parts. Small parts are joined, because each write makes a TLS record.
func (o *output) nextPlaintext() (plain []byte, err error) {
	if large := o.parts[0].Bytes; len(large) > payload.PieceBytes {
		o.parts[0].Bytes = large[payload.PieceBytes:]
		return large[:payload.PieceBytes], nil
	}

	plain = o.takePiece()
	for err == nil && len(o.parts) > 0 && len(plain) < payload.PieceBytes {
		part := &o.parts[0]
		switch {
		case part.Len() == 0:
			o.parts = o.parts[1:]

		case part.Source == nil:
			n := min(len(part.Bytes), payload.PieceBytes-len(plain))
			plain = append(plain, part.Bytes[:n]...)
			part.Bytes = part.Bytes[n:]

		case !fits(plain, part.Source):
			return plain, nil

		default:
			plain, err = o.readFile(plain, part.Source)
		}
	}
	return plain, err
}
