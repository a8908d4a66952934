package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
)

// streamUser uses a stream of a session: an outbox, or the client of the forward stream.
type streamUser interface {
	// attach is called with a new stream, which is ready to send.
	attach(stream grpc.ClientStream)
	// receive reads from the stream until it ends, and returns the cause.
	receive(stream grpc.ClientStream) error
	// broken is called when the session has ended, or could not be opened.
	broken(err error)
}

// session is a connection to a peer with its three streams. It is open only while all three streams
// are open, so a connected peer can be sent messages of every kind.
type session struct {
	peer    *peer
	addr    string
	ctx     context.Context
	end     context.CancelCauseFunc // ends the session; the first cause counts
	running sync.WaitGroup          // goroutines that end with ctx
	client  peerpb.PeerClient
	timeout *time.Timer   // ends the session if it is not open in time
	version atomic.Uint32 // the peer's
	opened  bool
}

const (
	formationPoll         = 50 * time.Millisecond  // interval of the check whether this node has joined a cluster
	notFormedPause        = 250 * time.Millisecond // longest pause while the peer belongs to no cluster
	stableAfter           = time.Second            // a session that lasted this long resets the backoff
	wakeGap               = 20 * time.Millisecond  // shortest time between attempts, even if the peer is woken
	recomputeChecksumsFor = 10 * time.Second       // how long Config.Checksum is not used after a peer has refused a frame
)

// connect keeps a session open until the peer is removed.
func (p *peer) connect() {
	cfg := &p.pool.cfg
	backoff, addr := cfg.BackoffMin, p.addr
	for p.ctx.Err() == nil {
		if cfg.ClusterID() == "" {
			// This does not count as an attempt, because this node has no identity to connect with
			// yet.
			p.down(fmt.Errorf("this node: %w", errNotFormed))
			p.pause(formationPoll, false)
			continue
		}
		began := time.Now()
		s := &session{peer: p, addr: addr}
		err := s.run()
		p.down(err)
		var refused *RefusedError
		switch {
		case time.Since(began) >= stableAfter:
			backoff = cfg.BackoffMin
		case errors.As(err, &refused):
			p.pool.refusals.WarnKey(fmt.Sprintf("%d/%s", p.id, refused.Reason), "peer handshake rejected",
				"peer", p.id, "addr", addr, "reason", refused.Reason)
			backoff = cfg.BackoffMax
		case errors.Is(err, errNotFormed):
			backoff = min(backoff, notFormedPause)
		}
		if !s.opened {
			addr = p.nextAddr(addr)
		}
		// The pause is random, between half of the backoff and all of it, so that the nodes of a
		// cluster do not connect at the same time.
		if p.pause(backoff/2+rand.N(backoff/2+1), refused == nil) {
			backoff = cfg.BackoffMin
			// Without this pause two nodes whose sessions keep breaking would wake each other in a
			// busy loop.
			p.pause(wakeGap-time.Since(began), false)
		} else {
			backoff = min(2*backoff, cfg.BackoffMax)
		}
	}
}

// nextAddr returns the address for the attempt after one that failed: the peer's and that of
// Config.OtherAddr take turns.
func (p *peer) nextAddr(failed string) string {
	if other := p.pool.cfg.OtherAddr; other != nil && failed == p.addr {
		if addr := other(p.id); addr != "" {
			return addr
		}
	}
	return p.addr
}

// pause waits for d. If wakeable is set and the peer is woken (Client.Wake), it returns true at
// once.
func (p *peer) pause(d time.Duration, wakeable bool) (woken bool) {
	t := time.NewTimer(d)
	defer t.Stop()
	wake := p.wake
	if !wakeable {
		wake = nil
	}
	select {
	case <-t.C:
	case <-p.ctx.Done():
	case <-wake:
		return true
	}
	return false
}

// run opens the session and serves it until it ends. It always returns an error.
func (s *session) run() error {
	p, cfg := s.peer, &s.peer.pool.cfg
	cc, closeConn, err := dial(p.ctx, cfg, s.addr)
	if err != nil {
		return err
	}
	conn := &callConn{client: peerpb.NewPeerClient(cc), close: closeConn, users: 1}
	defer conn.release()
	s.client = conn.client
	s.ctx, s.end = context.WithCancelCause(p.ctx)
	defer s.running.Wait()
	defer s.end(nil)
	s.timeout = time.AfterFunc(cfg.DialTimeout, func() { s.end(errors.New("no handshake in time")) })
	defer s.timeout.Stop()

	streams := make([]grpc.ClientStream, len(p.streams))
	var opening sync.WaitGroup
	for i, st := range p.streams {
		opening.Go(func() {
			var err error
			if streams[i], err = s.open(st.name); err != nil {
				s.end(s.classify(err))
			}
		})
	}
	opening.Wait()
	if !s.timeout.Stop() || s.ctx.Err() != nil {
		<-s.ctx.Done()
		return context.Cause(s.ctx)
	}
	select { // Forget a wake-up that came before the session was open. It would shorten the pause after this session.
	case <-p.wake:
	default:
	}
	s.opened = true
	for i, st := range p.streams {
		st.user.attach(streams[i])
		s.running.Go(func() { s.end(s.classify(st.user.receive(streams[i]))) })
	}
	p.up(conn, min(s.version.Load(), cfg.Version))
	s.watch()
	p.disconnect() // before conn.release
	return context.Cause(s.ctx)
}

// watch waits for the end of the session. It ends the session if the peer does not answer.
func (s *session) watch() {
	tick := time.NewTicker(s.peer.pool.cfg.KeepaliveTime)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
			for _, st := range s.peer.streams {
				if b, ok := st.user.(*outboxStream); ok && !b.probe() {
					s.end(fmt.Errorf("the peer does not answer on its %s stream", st.name))
				}
			}
		}
	}
}

// open opens a stream. It returns when the peer has identified itself, and has answered a frame. The
// forward stream has no such answers.
func (s *session) open(name string) (grpc.ClientStream, error) {
	p, cfg := s.peer, &s.peer.pool.cfg
	stream, err := s.begin(identify(s.ctx, cfg.to(p.id), p.id), name)
	if err != nil {
		return nil, err
	}
	md, err := stream.Header()
	if err == nil && len(md.Get(mdNode)) == 0 {
		err = stream.RecvMsg(&inFrame{}) // The stream has ended without headers, and RecvMsg returns the cause.
		if err == nil {
			err = errors.New("the peer sent a frame without introducing itself")
		}
	}
	if err != nil {
		return nil, err
	}
	remote, _ := grpcpeer.FromContext(stream.Context())
	info, reason := checkAnswer(cfg, p.id, remote, md)
	if reason != "" {
		return nil, &RefusedError{Node: p.id, Addr: s.addr, Reason: reason}
	}
	s.version.Store(info.Version)
	p.maxCalls.Store(int64(max(info.MaxCalls, LeastCalls)))
	if ticket := md.Get(mdTicket); len(ticket) == 1 {
		return s.openFrames(stream, name, ticket[0])
	}
	return stream, nil
}

func (s *session) begin(ctx context.Context, name string) (grpc.ClientStream, error) {
	opt := grpc.CallContentSubtype(codecName)
	switch name {
	case "control":
		return s.client.Control(ctx, opt)
	case "bulk":
		return s.client.Bulk(ctx, opt)
	default:
		return s.client.Forward(ctx, opt)
	}
}

// classify turns an error of gRPC into a *RefusedError, errNotFormed, or an error for the log.
func (s *session) classify(err error) error {
	switch status.Code(err) {
	case codeRefused:
		reason := reasonOf(status.Convert(err).Message(), s.peer.id, s.peer.pool.cfg.self().NodeID)
		return &RefusedError{Node: s.peer.id, Addr: s.addr, Reason: reason}
	case codeNotFormed:
		return fmt.Errorf("the peer: %w", errNotFormed)
	}
	if errors.Is(err, io.EOF) {
		return errors.New("the peer ended the stream")
	}
	return statusReason(err)
}

// dial opens a connection and creates a gRPC client on it. If gRPC opened the connection itself, it
// would also reconnect by its own schedule. So a client has one connection, and ends with it.
func dial(ctx context.Context, cfg *Config, addr string) (*grpc.ClientConn, func(), error) {
	dctx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
	defer cancel()
	conn, err := cfg.Dial(dctx, addr)
	if err != nil {
		return nil, nil, err
	}
	var used atomic.Bool
	cc, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, errors.New("the connection has ended")
			}
			return conn, nil
		}),
		grpc.WithTransportCredentials(cfg.ClientCredentials),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: cfg.DialTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: cfg.KeepaliveTime, Timeout: cfg.KeepaliveTimeout, PermitWithoutStream: true}),
		grpc.WithReadBufferSize(grpcBuffer), grpc.WithWriteBufferSize(grpcBuffer),
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxFrameBytes), grpc.MaxCallSendMsgSize(MaxFrameBytes)),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithNoProxy(), grpc.WithIdleTimeout(0),
	)
	if err != nil {
		_ = conn.Close()
		return nil, nil, err
	}
	return cc, func() {
		_ = cc.Close()
		_ = conn.Close() // in case gRPC never used it
	}, nil
}

// Hello asks the node that listens at addr for its identity, and sends it this node's. It works
// without AddPeer, before a cluster is formed, and with nodes of other clusters and versions. It
// waits at most until ctx ends or for Config.CallTimeout.
func (c *Client) Hello(ctx context.Context, addr string) (PeerInfo, error) {
	return c.HelloWith(ctx, addr, nil)
}

// HelloWith is Hello with another payload than that of Config.Hello, unless payload is nil.
func (c *Client) HelloWith(ctx context.Context, addr string, payload []byte) (PeerInfo, error) {
	if c.closed.Load() {
		return PeerInfo{}, ErrClosed
	}
	cfg := &c.pool.cfg
	ctx, cancel := context.WithTimeout(ctx, cfg.CallTimeout)
	defer cancel()
	defer context.AfterFunc(c.pool.ctx, cancel)()
	cc, closeConn, err := dial(ctx, cfg, addr)
	if err != nil {
		return PeerInfo{}, fmt.Errorf("hello to %s: %w", addr, err)
	}
	defer closeConn()
	self := helloInfo(cfg, PeerInfo{})
	if payload != nil {
		self.Payload = payload
	}
	var remote grpcpeer.Peer
	resp, err := peerpb.NewPeerClient(cc).Hello(ctx, &peerpb.HelloRequest{From: self}, grpc.Peer(&remote))
	if err != nil {
		return PeerInfo{}, fmt.Errorf("hello to %s: %w", addr, err)
	}
	info, err := fromProto(resp.GetSelf())
	if err != nil {
		return info, fmt.Errorf("hello to %s: %w", addr, err)
	}
	if reason := impostor(&remote, info.NodeID); reason != "" {
		return info, fmt.Errorf("hello to %s: %s", addr, reason)
	}
	return info, nil
}
