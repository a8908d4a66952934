// Package server is the network layer for Kafka clients: listeners, framing, limits and response ordering.
//
// The package uses these terms:
//   - A frame is one size-prefixed message of the Kafka protocol.
//   - A budget is a limit on the memory of frames, and an account is the part of a budget that one frame holds.
//   - A cut is a disconnect that the server initiates (cutError).
//   - Draining is the graceful shutdown, in which the server still answers the requests that it has begun.
//   - A login is the SASL authentication at the start of a connection.
//
// A connection has at most two goroutines:
//   - The reader (conn_read.go) reads one frame after another and begins its request. This first stage enqueues
//     the work that must stay in order. It waits only if there is no capacity for that.
//   - The writer (conn_finish.go) finishes the requests in the same order and sends their responses. This second stage
//     may wait.
//
// The writer runs only while there are requests to finish. If a request is quick (see Begin) and no
// earlier one is left to finish, the reader finishes it itself.
//
// So a client can pipeline requests, and gets the responses in the order of the requests, as Kafka's
// protocol demands.
//
// The memory of a frame is bounded. Its size is checked first, and the buffer of a large frame grows as
// its bytes arrive. A frame is in flight until its request has been answered. The bytes of the frames
// in flight have a limit for each connection and one for the node. At a limit sockets are not read, so
// that TCP applies backpressure. Frames that arrive slowly leave half of the memory to the others (slow_frames.go).
package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/ratelog"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// Finish is the second stage of a request. It is called once, after the earlier requests of the
// connection are finished. It is called even if the connection has ended, so that the request can
// release its resources; ctx is done then. parts is the data after the correlation id in the
// response: the rest of the header, and the body. It is nil if the request gets no answer. release,
// if it is not nil, is called when the answer has been sent or dropped. An error closes the
// connection.
type Finish = func(ctx context.Context) (parts []payload.Part, release func(), err error)

// Begin is the first stage of a request. It is called on the reader goroutine, in the order of the frames. It may wait
// for capacity, as long as the request's own timeout allows. During that time the connection is not read, and its
// earlier requests are finished. rest is the data after the correlation id in the frame, and belongs to the handler.
// quick says that Finish will not wait. Then it may be called on the reader goroutine, which can't notice a disconnect
// during the call. ctx is not canceled when the client closes the connection, so that records with acks=0 are still
// written.
//
// An error closes the connection. It counts as a bad request, unless it wraps an error for which one of these methods
// returns true:
//   - Overloaded() bool: the request was valid, but there was no memory for it.
//   - LoggedOut() bool: the client would have to re-authenticate.
type Begin = func(ctx context.Context, key, version int16, rest []byte) (finish Finish, quick bool, err error)

// Handler answers requests. It is safe for concurrent use. Begin and Finish are aliases of unnamed
// types, so that internal/kafka/broker implements Handler and neither package imports the other.
type Handler interface {
	// Connect starts a connection. login, if it is not nil, handles the client's frames until the client has
	// authenticated. begin is the first stage of its requests, and closed is called once after the last Finish. hold,
	// if it is not nil, is called when a frame begins to arrive. hold throttles the client: it may wait until ctx ends,
	// and the rest of the frame is read after it returns.
	Connect(client auth.Connection) (login Login, begin Begin, hold func(ctx context.Context), closed func())
	// Drain says that the server stops. Long polls must be answered at once.
	Drain()
}

// ListenerConfig is one address to serve.
type ListenerConfig struct {
	// Name and Protocol are passed to the handler.
	Name     string
	Protocol config.Protocol
	// TLS is nil for a listener without TLS.
	TLS *tls.Config
	// ClientName returns the name of a client by the certificate that it has shown and TLS has
	// verified. An error ends the connection. It is needed if TLS asks for certificates.
	ClientName func(*x509.Certificate) (string, error)
	// Addr is host:port. "localhost" stands for 127.0.0.1 and, if the machine has IPv6, for ::1 on
	// the same port, because the resolver of Node.js returns ::1 first.
	Addr string
}

// Config configures a Server. Zero values take the defaults.
type Config struct {
	Listeners  []ListenerConfig
	Handler    Handler
	Logger     *slog.Logger
	Registerer prometheus.Registerer // nil disables the registration of metrics
	Waits      *waits.Monitor        // learns of the waits for shared limits; may be nil

	// ExplainTLS adds a suggested action to the error of a handshake. It may be nil.
	ExplainTLS func(error) error
	// Refused logs that a client presented no certificate, or a certificate that was rejected. If Refused is nil, the
	// event is logged to Logger.
	Refused func(client net.Addr, listener string, why error)

	// MaxFrameBytes bounds the size of a request; default 100 MiB, as Kafka's
	// socket.request.max.bytes.
	MaxFrameBytes int
	// MaxConnections bounds the number of open connections, MaxConnectionsPerAddr the number from one client address.
	// Defaults 10,000 and 2,000.
	MaxConnections, MaxConnectionsPerAddr int
	// MaxInFlight bounds the requests of one connection that have been read and not answered;
	// default 128.
	MaxInFlight int
	// MaxInFlightBytes bounds the bytes of the frames of these requests; default 32 MiB. The next
	// frame is read as long as they are below the limit, so that one frame may exceed it.
	MaxInFlightBytes int64
	// MaxBytes bounds the bytes of all frames in flight on this node; default 256 MiB. Two reserves have
	// another sixteenth of it each (budget.go).
	MaxBytes int64
	// MaxDelayedBytes bounds the requests that the handler delays on purpose (auth.Socket); default 64 MiB.
	MaxDelayedBytes int64
	// Spool takes slow frames beyond half of MaxBytes. If it is nil, they stay in memory.
	Spool *spool.Spool
	// MaxResponseBytes bounds the memory of the large responses on this node that clients have not read yet; default
	// 256 MiB. Records in files do not count. Above half of it, a client that reads such a response slower than MinRate
	// is disconnected once it is three seconds behind that rate. Above the limit, a client is disconnected instead of
	// being sent another one.
	MaxResponseBytes int64
	// MemoryPressure says whether requests of the handler wait for memory that responses hold. Slow clients are then
	// disconnected as if unread responses exceeded half of MaxResponseBytes. nil means never.
	MemoryPressure func() bool
	// FirstTimeout is how long a new connection may send nothing; default 1 min.
	FirstTimeout time.Duration
	// IdleTimeout is how long a connection may send nothing while none of its requests is in
	// flight, and how long it may wait for its client's quota; default 10 min, as Kafka's
	// connections.max.idle.ms.
	IdleTimeout time.Duration
	// IOTimeout is how long it may take to read a frame that has begun, or to write a response, in
	// addition to the time that its size takes at MinRate; default 30 s.
	IOTimeout time.Duration
	// MinRate is the lowest rate at which a client may send and read, in bytes per second; default
	// 64 KiB.
	MinRate int64
	// writeStep is how often a writer checks whether its client reads, if memory is short; default
	// 1 s.
	writeStep time.Duration
	// slowAfter is how long a step of readFrame may take before its frame counts as slow; default 100 ms.
	slowAfter time.Duration
	// evictAfter is how long a connection must have been idle before evictIdle may close it; default 1 s.
	evictAfter time.Duration
	// throttledChecks is how many checks of watch in a row must find a client waiting for its quota before
	// evictThrottled may close its connection; default 10.
	throttledChecks int
	// lingerLimit is how long a lingering close reads, and lingerIdle how long the client may send
	// nothing meanwhile. Defaults 2 s and 500 ms.
	lingerLimit, lingerIdle time.Duration
}

func (c *Config) setDefaults() {
	defaults.Set(&c.MaxFrameBytes, 100<<20)
	defaults.Set(&c.MaxConnections, 10_000)
	defaults.Set(&c.MaxConnectionsPerAddr, 2_000)
	defaults.Set(&c.MaxInFlight, 128)
	defaults.Set(&c.MaxInFlightBytes, 32<<20)
	defaults.Set(&c.MaxBytes, 256<<20)
	defaults.Set(&c.MaxDelayedBytes, 64<<20)
	defaults.Set(&c.MaxResponseBytes, 256<<20)
	defaults.Set(&c.FirstTimeout, time.Minute)
	defaults.Set(&c.IdleTimeout, 10*time.Minute)
	defaults.Set(&c.IOTimeout, 30*time.Second)
	defaults.Set(&c.MinRate, 64<<10)
	defaults.Set(&c.writeStep, time.Second)
	defaults.Set(&c.slowAfter, 100*time.Millisecond)
	defaults.Set(&c.evictAfter, time.Second)
	defaults.Set(&c.throttledChecks, 10)
	defaults.Set(&c.lingerLimit, 2*time.Second)
	defaults.Set(&c.lingerIdle, 500*time.Millisecond)
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
}

// Server serves Kafka's protocol on its listeners.
type Server struct {
	cfg           Config
	log           *ratelog.Logger
	budget        *semaphore.Semaphore // for the frames in flight; a connection is not read while it waits for it
	reserve       *semaphore.Semaphore // for small frames while budget is exhausted
	lightReserve  *semaphore.Semaphore // the same for connections with few bytes in flight
	delayedBudget *semaphore.Semaphore // for requests that wait on purpose (delayed.go)
	logins        loginMemory
	metrics       *metrics
	slowBytes     atomic.Int64 // the sizes of the slow frames in memory
	responses     atomic.Int64 // bytes of the responses that are being written

	ctx    context.Context // ends when all connections must be closed
	cancel context.CancelFunc
	wg     sync.WaitGroup // accept loops and connections
	// watcher runs watch, which ends with ctx.
	watcher sync.WaitGroup
	writers writers

	mu        sync.Mutex
	listeners []*boundListener
	conns     map[*conn]struct{}
	perAddr   map[string]int // open connections by client address
	addrPeak  int            // the highest number of connections that one address has had
	draining  bool
}

type boundListener struct {
	cfg ListenerConfig
	net.Listener
}

// New makes a server; Start makes it serve.
func New(cfg Config) (*Server, error) {
	if cfg.Handler == nil || len(cfg.Listeners) == 0 {
		return nil, errors.New("server: a handler and at least one listener are required")
	}
	cfg.setDefaults()
	requestWaits := cfg.Waits.Queue(waits.RequestMemory)
	s := &Server{
		cfg:           cfg,
		log:           &ratelog.Logger{Log: cfg.Logger, Clock: clock.System{}, Interval: time.Second, CountField: "suppressed"},
		budget:        semaphore.NewWatched(cfg.MaxBytes, requestWaits),
		reserve:       semaphore.NewWatched(cfg.MaxBytes/reserveDivisor, requestWaits),
		lightReserve:  semaphore.NewWatched(cfg.MaxBytes/reserveDivisor, requestWaits),
		delayedBudget: semaphore.NewWatched(cfg.MaxDelayedBytes, cfg.Waits.Queue(waits.DelayedWrites)),
		logins:        newLoginMemory(cfg.Waits.Queue(waits.AuthenticationMemory)),
		writers:       writers{work: make(chan *conn)},
		conns:         map[*conn]struct{}{},
		perAddr:       map[string]int{},
	}
	var err error
	if s.metrics, err = newMetrics(s, cfg.Registerer); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Start binds all listeners and begins to serve. If it fails, no listener stays bound.
func (s *Server) Start() error {
	err := s.Bind()
	if err == nil {
		s.Accept()
	}
	return err
}

// Bind is the first half of Start. Clients that connect after it wait for Accept.
func (s *Server) Bind() error {
	var bound []*boundListener
	for _, lc := range s.cfg.Listeners {
		ls, err := listen(lc.Addr)
		if err != nil {
			for _, l := range bound {
				l.Close()
			}
			return fmt.Errorf("kafka listener %s: %w", lc.Addr, err)
		}
		for _, l := range ls {
			bound = append(bound, &boundListener{lc, l})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		for _, l := range bound {
			l.Close()
		}
		return errors.New("server: started after Shutdown")
	}
	s.listeners = bound
	s.watcher.Go(s.watch)
	return nil
}

// Accept is the second half of Start. It does nothing before Bind or after Shutdown.
func (s *Server) Accept() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return
	}
	for _, l := range s.listeners {
		s.wg.Add(1)
		go s.accept(l)
	}
}

// Addr returns the first address of the named listener, nil before Bind or if there is no such
// listener.
func (s *Server) Addr(name string) net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		if l.cfg.Name == name {
			return l.Addr()
		}
	}
	return nil
}

// Shutdown stops accepting connections, and waits until the requests that were received have been
// answered. When ctx ends it closes the connections that are left, and returns the error of ctx. In
// either case it waits for every goroutine. It may be called twice.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	first := !s.draining
	s.draining = true
	listeners := s.listeners
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	if first {
		for _, l := range listeners {
			l.Close()
		}
		s.cfg.Handler.Drain()
		for _, c := range conns {
			c.drain()
		}
	}
	done := make(chan struct{})
	go func() { s.wg.Wait(); close(done) }()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = ctx.Err()
		s.cut()
		<-done
	}
	s.cancel()
	s.watcher.Wait()
	s.writers.all.Wait()
	return err
}

// cut closes every connection.
func (s *Server) cut() {
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		s.metrics.cut.WithLabelValues(cutStopping).Inc()
		c.socket.Close()
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}
