package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/base/netlimit"
	"github.com/chronik-go/chronik/internal/base/ratelog"
	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
)

// Settings of gRPC. The flow-control windows are fixed, because gRPC's estimate of the bandwidth
// would start at 64 KiB and gains nothing between nodes of a cluster. Without a write buffer,
// sending would cost twice as much for each byte.
const (
	grpcBuffer         = 128 << 10
	streamWindow       = 8 << 20
	connWindow         = 16 << 20
	serverPingFraction = 2 // the server probes an idle connection after KeepaliveTime / 2
	refusalInterval    = 10 * time.Second
)

// Server answers the peers of this node. It listens from NewServer on, and serves from Start until
// Close.
type Server struct {
	peerpb.UnimplementedPeerServer

	cfg      Config
	handler  Handler
	listener *netlimit.Listener
	grpc     *grpc.Server
	refusals ratelog.Logger
	seeker   atomic.Pointer[PeerInfo]

	mu      sync.Mutex
	started bool
	closed  bool
	slots   map[slotKey]*slot
	tickets map[string]*inbound // streams that may still get a connection for their frames

	quit    chan struct{}  // closed by Close to end the streams
	served  chan struct{}  // closed when Serve has returned
	streams sync.WaitGroup // goroutines of streams; they may end shortly after the stream's gRPC handler
}

// NewServer listens on cfg.Listen. It returns an error if the port is in use.
func NewServer(cfg Config, h Handler) (*Server, error) {
	cfg = cfg.withDefaults()
	if cfg.NodeID < 0 {
		return nil, fmt.Errorf("transport: node id %d: must not be negative", cfg.NodeID)
	}
	lis, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("transport: listen for peers on %s: %w", cfg.Listen, err)
	}
	s := &Server{
		cfg: cfg, handler: h,
		refusals: ratelog.Logger{Log: cfg.Logger, Clock: cfg.Clock, Interval: refusalInterval},
		quit:     make(chan struct{}),
		slots:    make(map[slotKey]*slot),
		tickets:  make(map[string]*inbound),
		served:   make(chan struct{}),
	}
	s.listener = netlimit.New(lis, netlimit.Config{Total: cfg.MaxConnections, PerAddr: cfg.MaxConnectionsPerAddr,
		Refused: func(remote net.Addr, reason string) {
			s.refusals.WarnKey("connections/"+reason, "refused a connection to the peer port", "remote", remote.String(), "reason", reason)
		}})
	s.grpc = grpc.NewServer(
		grpc.Creds(frameCredentials{cfg.ServerCredentials, s}),
		grpc.MaxRecvMsgSize(MaxFrameBytes), grpc.MaxSendMsgSize(MaxFrameBytes),
		grpc.ReadBufferSize(grpcBuffer), grpc.WriteBufferSize(grpcBuffer),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(uint32(cfg.MaxCalls)),
		grpc.UnaryInterceptor(s.watchAnswer), grpc.ForceServerCodecV2(serverCodec{encoding.GetCodecV2(proto.Name)}),
		grpc.ConnectionTimeout(cfg.DialTimeout),
		grpc.WaitForHandlers(true),
		// There is no MaxConnectionAge, because streams stay open as long as the nodes run.
		// Connections without a stream are closed as idle.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: cfg.IdleTimeout,
			Time: cfg.KeepaliveTime / serverPingFraction, Timeout: cfg.KeepaliveTimeout}),
		// Clients probe every KeepaliveTime. The default policy allows one probe in five minutes,
		// and the server would close their connections.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: min(cfg.KeepaliveTime, 10*time.Second) / 4, PermitWithoutStream: true}),
	)
	peerpb.RegisterPeerServer(s.grpc, s)
	return s, nil
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Connections returns the number of open connections.
func (s *Server) Connections() int { return s.listener.Open() }

// Refused returns how many connections were refused for one of netlimit's reasons.
func (s *Server) Refused(reason string) int64 { return s.listener.Refused(reason) }

// Start begins to serve, and returns at once. After Close it does nothing.
func (s *Server) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.started || s.closed {
		return
	}
	s.started = true
	go func() {
		defer close(s.served)
		if err := s.grpc.Serve(s.listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			s.cfg.Logger.Error("the peer listener failed", "addr", s.Addr().String(), "err", err)
		}
	}()
}

// stuckAfter is how long Close waits for a handler whose context has ended. A handler that takes
// longer hangs: it would have returned by then even on an overloaded machine.
const stuckAfter = 30 * time.Second

// Close ends the streams and refuses new calls. It waits for calls in progress, and after
// Config.CloseTimeout it ends their contexts. It returns when all handlers have returned, or an
// error if they have not after another 30 seconds. It may be called more than once.
func (s *Server) Close() error {
	s.mu.Lock()
	started := s.started
	if !s.closed {
		s.closed = true
		close(s.quit)
	}
	s.mu.Unlock()
	if !started {
		_ = s.listener.Close()
		s.grpc.Stop()
		return nil
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.grpc.GracefulStop()
		s.streams.Wait()
		<-s.served
	}()
	grace := time.NewTimer(s.cfg.CloseTimeout)
	defer grace.Stop()
	select {
	case <-stopped:
		return nil
	case <-grace.C:
		s.cfg.Logger.Warn("closing the peer server with calls in flight")
	}
	go s.grpc.Stop() // ends the contexts of the remaining calls, and makes GracefulStop return
	grace.Reset(stuckAfter)
	select {
	case <-stopped:
		return nil
	case <-grace.C:
		return fmt.Errorf("transport: a handler did not return within %v of its context's end", stuckAfter)
	}
}

// Hello implements peerpb.PeerServer. It answers any node, because nodes use it before they know
// each other.
func (s *Server) Hello(ctx context.Context, req *peerpb.HelloRequest) (*peerpb.HelloResponse, error) {
	from, err := fromProto(req.GetFrom())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if conn, _ := grpcpeer.FromContext(ctx); impostor(conn, from.NodeID) != "" {
		return nil, status.Error(codeRefused, impostor(conn, from.NodeID))
	}
	return &peerpb.HelloResponse{Self: helloInfo(&s.cfg, from)}, nil
}

// helloInfo returns this node's answer to a Hello of from.
func helloInfo(cfg *Config, from PeerInfo) *peerpb.Node {
	self := cfg.self()
	if cfg.Hello != nil {
		info := cfg.Hello(from)
		self.ClusterID, self.Founding, self.Payload = info.ClusterID, info.Founding, info.Payload
	}
	return toProto(self)
}

func toProto(p PeerInfo) *peerpb.Node {
	n := &peerpb.Node{NodeId: p.NodeID, Dir: p.Dir[:], ClusterId: p.ClusterID, Version: p.Version,
		MinVersion: p.MinVersion, Payload: p.Payload}
	for _, f := range p.Founding {
		n.Founding = append(n.Founding, &peerpb.Founder{NodeId: f.NodeID, Dir: f.Dir[:], Address: f.Addr})
	}
	return n
}

func fromProto(n *peerpb.Node) (PeerInfo, error) {
	p := PeerInfo{NodeID: n.GetNodeId(), ClusterID: n.GetClusterId(), Version: n.GetVersion(),
		MinVersion: n.GetMinVersion(), Payload: n.GetPayload()}
	var err error
	if p.Dir, err = uuids.FromBytes(n.GetDir()); err != nil {
		return p, fmt.Errorf("the directory id of node %d: %w", p.NodeID, err)
	}
	for _, f := range n.GetFounding() {
		dir, err := uuids.FromBytes(f.GetDir())
		if err != nil {
			return p, fmt.Errorf("the directory id of founder %d: %w", f.GetNodeId(), err)
		}
		p.Founding = append(p.Founding, Founder{NodeID: f.GetNodeId(), Dir: dir, Addr: f.GetAddress()})
	}
	return p, nil
}

// Call implements peerpb.PeerServer.
func (s *Server) Call(ctx context.Context, req *peerpb.CallRequest) (*peerpb.CallResponse, error) {
	from, err := s.admit(ctx, "call", remoteAddr(ctx))
	if err != nil {
		return nil, err
	}
	if req.Method > 1<<16-1 {
		return nil, status.Errorf(codes.InvalidArgument, "method %d", req.Method)
	}
	select {
	case <-s.quit:
		return nil, status.Error(codeNotFormed, "the node is stopping") // The caller gets ErrPeerDown: the call was not handled.
	default:
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.CallTimeout)
		defer cancel()
	}
	body, err := s.handler.HandleCall(ctx, from.NodeID, uint16(req.Method), req.Body)
	if err == nil && len(body) > MaxBodyBytes {
		err = fmt.Errorf("an answer of %d bytes: %w", len(body), ErrTooLarge)
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) { // The handler has given up. The caller gets ErrUnknownOutcome.
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		code, message := remoteCode(err)
		return &peerpb.CallResponse{Error: &peerpb.CallError{Code: code, Message: message}}, nil
	}
	return &peerpb.CallResponse{Body: body}, nil
}

func remoteAddr(ctx context.Context) string {
	if p, ok := grpcpeer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return "unknown"
}
