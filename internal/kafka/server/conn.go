package server

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// conn is a client's connection. An idle connection takes little more memory than the goroutine
// that waits for its socket.
type conn struct {
	// Set by newConn, and constant afterwards.
	server        *Server
	listener      *boundListener
	addr          string
	holder        *waits.Holder
	socket        net.Conn
	tls           *secured        // nil on a listener without TLS
	stream        net.Conn        // tls if there is one, otherwise socket
	ctx           context.Context // ends when requests must be abandoned, even those that need no answer
	cancel        context.CancelFunc
	answerCtx     context.Context // a child of ctx that ends when the client no longer waits for answers
	cancelAnswers context.CancelFunc

	// Safe for concurrent use.
	draining    atomic.Bool                      // the server stops; never reset
	served      atomic.Bool                      // see noteServed
	throttled   atomic.Bool                      // the client waits for its quota
	receiving   atomic.Bool                      // a frame arrives
	evictable   atomic.Bool                      // Server.evictThrottled may close the connection
	certificate atomic.Pointer[x509.Certificate] // the one that the client presented, or nil
	revoked     atomic.Pointer[func() bool]      // see CloseWhen
	inFlight    inFlight

	// Used by the reader only, except for in.reads.
	in       input
	begin    Begin
	throttle func(context.Context) // waits for the client's quota; may be nil
	account  semaphore.Account     // of the frame that is being read; empty between frames
	arrival  arrival               // of that frame
	received bool                  // the client has sent a size prefix, or has authenticated
	deadline time.Time             // the last argument of setDeadline, or zero if readPrefix must set a new one
	writer   sync.WaitGroup
	linger   linger
	delay    delayState

	// Used by the goroutine that finishes requests: the reader while no request waits, otherwise the writer.
	out          output
	answerFailed bool // an answer could not be made or sent, so later ones are dropped

	// Used by Server.watch only.
	watched watched
}

func newConn(s *Server, listener *boundListener, addr string, socket net.Conn) *conn {
	c := &conn{
		server:   s,
		listener: listener,
		addr:     addr,
		holder:   s.cfg.Waits.Open(addr),
		socket:   socket,
		stream:   socket,
		account:  semaphore.Account{Source: s.budget},
	}
	c.holder.Add(waits.Connections, 1)
	c.holder.Add(waits.ConnectionsPerAddress, 1)
	if cfg := listener.cfg.TLS; cfg != nil {
		c.tls = newSecured(&c.out, socket, cfg)
		c.stream = c.tls
	}

	raw := rawConn(c.stream)
	c.in.init(c.stream, raw)
	c.out.init(s, c.stream, raw, c.tls)
	c.inFlight.init()

	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.answerCtx, c.cancelAnswers = context.WithCancel(c.ctx)
	return c
}

// serve is the reader goroutine. It ends after the writer.
func (c *conn) serve() {
	defer c.server.forget(c)

	unregister, err := c.connect()
	if err == nil {
		err = c.readRequests()
	}

	if err != nil {
		c.ended(err)
		// The client will not read the answers of requests that wait. If the client closed the connection itself,
		// requests that need no response (acks=0) still complete.
		c.cancelAnswers()
		if _, cutByServer := errors.AsType[*cutError](err); cutByServer {
			c.cancel()
		}
	}

	c.writer.Wait()
	c.cancel()
	c.close(err)
	c.in.release()
	unregister()
}

// connect performs the TLS handshake if the listener uses TLS, registers the client with the handler, and runs the SASL
// authentication if the handler requires it. The caller must call unregister, even after an error.
func (c *conn) connect() (unregister func(), err error) {
	notRegistered := func() {}
	if c.tls != nil {
		if err := c.handshake(); err != nil {
			return notRegistered, err
		}
	}
	client, err := c.describe()
	if err != nil {
		return notRegistered, err
	}

	var login Login
	login, c.begin, c.throttle, unregister = c.server.cfg.Handler.Connect(client)
	c.awaitQuota()
	if login == nil {
		return unregister, nil
	}

	authenticated, err := c.logIn(login)
	if err == nil && !authenticated {
		err = io.EOF // The server stops, and the client may make no requests.
	}
	return unregister, err
}

// awaitQuota blocks while the handler throttles the client.
func (c *conn) awaitQuota() {
	if c.throttle == nil {
		return
	}
	c.throttled.Store(true)
	c.throttle(c.answerCtx)
	c.throttled.Store(false)
}

// inThePast is a deadline that ends every read at once.
var inThePast = time.Unix(1, 0)

// drain makes the reader stop after the current frame, or in the middle of the frame if its remaining bytes have not
// arrived. Requests that were begun are answered. A connection that lingers is read for longer (linger.go).
func (c *conn) drain() {
	c.draining.Store(true)
	c.stream.SetReadDeadline(inThePast)
}

// setDeadline sets the read deadline. If the connection drains, the deadline stays in the past.
func (c *conn) setDeadline(t time.Time) {
	c.deadline = t
	c.stream.SetReadDeadline(t)

	// This check comes last, because the line above may have overwritten the deadline of a concurrent drain.
	if c.draining.Load() {
		c.stream.SetReadDeadline(inThePast)
	}
}
