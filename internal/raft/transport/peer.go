package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
)

// peer is a remote node: the queues of its three streams, and the state of the connection.
type peer struct {
	pool   *pool
	id     int32
	addr   string
	log    *slog.Logger
	ctx    context.Context // ends when the peer is removed or the pool closes
	cancel context.CancelFunc
	done   chan struct{} // closed when every goroutine has ended

	control, bulk *outbox
	forward       *forwardClient
	streams       []peerStream
	wake          chan struct{} // see Client.Wake

	tried     chan struct{} // closed when the first attempt to connect has ended
	triedOnce sync.Once

	maxCalls atomic.Int64 // the peer's Config.MaxCalls in the latest session; 0 before the first

	mu      sync.Mutex
	conn    *callConn // of the session while it is open; calls use it
	version uint32    // of the protocol that both nodes support, while conn is set
	isUp    bool      // the state that was last reported to the handler
	lastErr string    // why conn is nil; "" before the first attempt to connect
	logged  bool      // the log says that the peer is unreachable
}

// peerStream is one of the three streams that each session opens.
type peerStream struct {
	name string
	user streamUser
}

// callConn is a session's gRPC connection, which calls share. It is closed when the session has
// ended and no call uses it any more. A peer that shuts down ends its streams first, and still
// answers the calls in progress.
type callConn struct {
	client peerpb.PeerClient
	close  func()

	mu    sync.Mutex
	users int // the session and the calls in progress
}

func (c *callConn) acquire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
}

func (c *callConn) release() {
	c.mu.Lock()
	c.users--
	last := c.users == 0
	c.mu.Unlock()
	if last {
		c.close()
	}
}

func newPeer(pl *pool, id int32, addr string) *peer {
	p := &peer{pool: pl, id: id, addr: addr, log: pl.cfg.Logger.With("peer", id, "addr", addr),
		done: make(chan struct{}), tried: make(chan struct{}), wake: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancel(pl.ctx)
	dropped := func(group, to uint64, snapshot bool) { pl.dropped(id, group, to, snapshot) }
	p.control = newOutbox(outboxConfig{
		MaxBytes: pl.cfg.ControlBytes, DownBytes: min(pl.cfg.ControlBytes, 1<<20), FrameBytes: min(pl.cfg.FrameBytes, 256<<10),
		Clock: pl.cfg.Clock, Dropped: dropped})
	p.bulk = newOutbox(outboxConfig{
		MaxBytes: pl.cfg.BulkBytes, DownBytes: min(pl.cfg.BulkBytes, 4<<20), FrameBytes: pl.cfg.FrameBytes,
		TrackInFlight: true, Clock: pl.cfg.Clock, Dropped: dropped})
	p.forward = newForwardClient(&pl.cfg, id)
	p.streams = []peerStream{
		{"control", &outboxStream{box: p.control, cfg: &pl.cfg}},
		{"bulk", &outboxStream{box: p.bulk, cfg: &pl.cfg}},
		{"forward", p.forward},
	}
	return p
}

// run connects to the peer and sends the messages in its queues until the peer is removed. before
// is closed when the previous peer with this id has ended. run waits for that, so that the handler
// gets the last events of the previous peer before the first of this one.
func (p *peer) run(before <-chan struct{}) {
	defer close(p.done)
	defer p.cancel()
	var runners sync.WaitGroup
	for _, box := range []*outbox{p.control, p.bulk} {
		runners.Go(func() {
			for box.Wait() {
				box.Step()
			}
		})
	}
	runners.Go(func() {
		for p.forward.wait() {
			p.forward.step()
		}
	})
	runners.Go(func() {
		for p.forward.waitFailed() {
			p.forward.report()
		}
	})
	if before != nil {
		<-before // This does not take long: its context has already ended.
	}
	p.connect()
	p.triedOnce.Do(func() { close(p.tried) })
	p.control.Close()
	p.bulk.Close()
	p.forward.close()
	runners.Wait()
}

// wakeUp ends the pause before the next attempt to connect.
func (p *peer) wakeUp() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *peer) connected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn != nil
}

// commonVersion is Client.PeerVersion.
func (p *peer) commonVersion() uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return 0
	}
	return p.version
}

// up is called when a session is open.
func (p *peer) up(cc *callConn, version uint32) {
	p.mu.Lock()
	p.version = version
	p.conn, p.isUp, p.lastErr, p.logged = cc, true, "", false
	p.mu.Unlock()
	p.triedOnce.Do(func() { close(p.tried) })
	p.log.Info("connected to a peer")
	if !p.pool.closing.Load() {
		p.pool.handler.HandlePeerUp(p.id)
	}
}

// disconnect keeps new calls from using the connection.
func (p *peer) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.lastErr = nil, "the connection has just ended"
}

// down is called when a session has ended, or could not be opened.
func (p *peer) down(err error) {
	for _, st := range p.streams {
		st.user.broken(err)
	}
	p.mu.Lock()
	was := p.isUp
	p.isUp = false
	p.lastErr = err.Error()
	var refused *RefusedError
	// connect logs refusals itself, and a cluster that is not formed yet is normal. A different
	// error may follow, so neither sets p.logged.
	quiet := p.logged || p.ctx.Err() != nil || errors.As(err, &refused) || errors.Is(err, errNotFormed)
	p.logged = p.logged || !quiet
	p.mu.Unlock()
	p.triedOnce.Do(func() { close(p.tried) })
	switch {
	case quiet:
	case was:
		p.log.Warn("lost the connection to a peer; trying again until it is back", "err", err)
	default:
		p.log.Info("a peer is not reachable yet; trying again until it is", "err", err)
	}
	if was && !p.pool.closing.Load() {
		p.pool.handler.HandlePeerDown(p.id)
	}
}

// call is Client.Call.
func (p *peer) call(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	fail := func(errs ...error) error {
		return fmt.Errorf("call of node %d, method %d: %w", p.id, method, errors.Join(errs...))
	}
	if len(body) > MaxBodyBytes {
		return nil, fail(ErrTooLarge)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.pool.cfg.CallTimeout)
		defer cancel()
	}
	select {
	case <-p.tried: // A call to a peer that was just added waits for the first attempt to connect.
	case <-ctx.Done():
		return nil, fail(ErrPeerDown, ctx.Err())
	}
	p.mu.Lock()
	cc, why := p.conn, p.lastErr
	if cc != nil {
		cc.acquire() // The session releases the connection only after it has cleared p.conn, so it is still open.
	}
	p.mu.Unlock()
	if cc == nil {
		return nil, fail(ErrPeerDown, errors.New(why))
	}
	defer cc.release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	resp, err := cc.client.Call(identify(ctx, p.pool.cfg.to(p.id), p.id),
		&peerpb.CallRequest{Method: uint32(method), Body: body})
	if err != nil {
		return nil, fail(callFailed(ctx, err)...)
	}
	if e := resp.GetError(); e != nil {
		return nil, &RemoteError{Node: p.id, Method: method, Code: e.Code, Message: e.Message}
	}
	return resp.GetBody(), nil
}

// callFailed translates an error of gRPC for a call that was made with ctx.
func callFailed(ctx context.Context, err error) []error {
	switch code := status.Code(err); {
	case code == codeRefused, code == codeNotFormed:
		return []error{ErrPeerDown, errors.New(status.Convert(err).Message())}
	case ctx.Err() != nil:
		return []error{ErrUnknownOutcome, ctx.Err()}
	case code == codes.DeadlineExceeded: // The peer knows the deadline, and its timer was earlier than this node's.
		return []error{ErrUnknownOutcome, context.DeadlineExceeded}
	}
	return []error{ErrUnknownOutcome, err}
}

// statusReason removes from an error of gRPC everything but its message.
func statusReason(err error) error {
	if st, ok := status.FromError(err); ok && st.Code() != codes.OK {
		return errors.New(st.Message())
	}
	return err
}
