package transport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/ratelog"
)

// Client sends to the peers of this node. Its clones share one pool of connections, which closes
// with the last of them. All methods are safe for concurrent use.
type Client struct {
	pool   *pool
	closed atomic.Bool
}

// NewClient returns a Client without peers. It tells h about dropped messages and about connections
// that come and go. Messages from peers arrive through a Server.
func NewClient(cfg Config, h Handler) *Client {
	return &Client{pool: newPool(cfg.withDefaults(), h)}
}

// Clone returns another Client on the same pool. A clone of a closed client is closed.
func (c *Client) Clone() *Client {
	n := &Client{pool: c.pool}
	if c.closed.Load() || !c.pool.ref() {
		n.closed.Store(true)
	}
	return n
}

// Close closes this clone. The last clone closes all connections and waits for the pool's
// goroutines: requests that are not answered yet end with ErrUnknownOutcome or ErrNotSent, and
// dropped messages are no longer reported. Close may be called more than once. It must not be
// called from a Handler's method or from the done function of a Forward.
func (c *Client) Close() error {
	if !c.closed.Swap(true) {
		c.pool.unref()
	}
	return nil
}

// AddPeer starts to connect to a peer, and keeps trying until the peer is removed. A peer that
// can't be reached is not an error. For a known peer, AddPeer replaces it if the address differs,
// and does nothing otherwise.
func (c *Client) AddPeer(id int32, addr string) error {
	if c.closed.Load() {
		return ErrClosed
	}
	return c.pool.add(id, addr)
}

// RemovePeer removes a peer. Messages that wait for it are dropped and reported. It does not wait
// for the connections to end.
func (c *Client) RemovePeer(id int32) {
	if !c.closed.Load() {
		c.pool.remove(id)
	}
}

// Peers returns the ids of the peers added, ascending.
func (c *Client) Peers() []int32 { return slices.Sorted(maps.Keys(*c.pool.peers.Load())) }

// Connected reports whether the streams to a peer are open and the peer answers on them.
func (c *Client) Connected(id int32) bool {
	p := c.pool.peer(id)
	return p != nil && p.connected()
}

// PeerVersion returns the newest protocol version that this node and a peer both support, 0 while
// the peer is not connected.
func (c *Client) PeerVersion(id int32) uint32 {
	if p := c.pool.peer(id); p != nil {
		return p.commonVersion()
	}
	return 0
}

// MaxCalls returns the lowest Config.MaxCalls of this node and its peers. A peer that is down counts with the limit that it
// had last, and one that was never reached does not count.
func (c *Client) MaxCalls() int {
	least := c.pool.cfg.MaxCalls
	for _, p := range *c.pool.peers.Load() {
		if calls := int(p.maxCalls.Load()); calls > 0 {
			least = min(least, calls)
		}
	}
	return least
}

// Queued returns the bytes that wait in the send queue of the bulk stream to a peer.
func (c *Client) Queued(id int32) int64 {
	p := c.pool.peer(id)
	if p == nil {
		return 0
	}

	p.bulk.mu.Lock()
	defer p.bulk.mu.Unlock()
	return int64(p.bulk.queue.bytes)
}

// Wake ends the pause before the next attempt to connect to a peer. It is called when the peer has
// connected to this node: see Config.OnInbound.
func (c *Client) Wake(id int32) {
	if p := c.pool.peer(id); p != nil {
		p.wakeUp()
	}
}

// Send queues an envelope for a node. It never blocks. An envelope that can't be queued or sent is
// dropped, and another goroutine reports it with Handler.HandleDropped. The bytes that env refers
// to must not be changed afterwards.
func (c *Client) Send(node int32, env Envelope) {
	if c.closed.Load() {
		return
	}
	p := c.pool.peer(node)
	if p == nil {
		c.pool.unknown.drop(node, &env)
		return
	}
	box := p.control
	if env.isBulk() {
		box = p.bulk
	}
	if !env.sendable() {
		c.pool.refusals.WarnKey("unsendable", "dropped a message that cannot be sent", "peer", node, "group", env.Group,
			"kind", env.Kind, "type", env.Raft.GetType(), "bytes", env.size())
		box.Refuse(env)
		return
	}
	if c.pool.cfg.Offload {
		env.presum(c.pool.cfg.Checksum)
	}
	box.Push(env)
}

// Call sends a request to a peer and waits for the answer, at most until ctx ends or for
// Config.CallTimeout. Its errors:
//   - ErrPeerUnknown, ErrPeerDown: the peer did not handle the request.
//   - *RemoteError: the peer handled the request, and it failed.
//   - ErrUnknownOutcome, with the context's error if that is the cause: the peer may have handled
//     the request.
func (c *Client) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if c.closed.Load() {
		return nil, fmt.Errorf("call of node %d: %w: %w", node, ErrPeerDown, ErrClosed)
	}
	p := c.pool.peer(node)
	if p == nil {
		return nil, fmt.Errorf("call of node %d: %w", node, ErrPeerUnknown)
	}
	return p.call(ctx, method, body)
}

// Forward sends a request that the peer starts to handle after all that were forwarded to it
// before. done is called exactly once, on another goroutine, and must not block. It gets the answer
// or one of these errors:
//   - *RemoteError: the peer handled the request, and it failed.
//   - ErrNotSent: the peer certainly did not handle the request.
//   - ErrUnknownOutcome: the stream broke or Config.ForwardTimeout passed, and the peer may have
//     handled the request.
//
// When a stream breaks, all requests on it that are not answered yet fail, in order, before
// anything new is sent. If a request could not be sent in time, those behind it fail as well. So
// does a request that is forwarded before the failure of an earlier one was reported, even if the
// peer's address has changed in between. Otherwise it would overtake the retry of the earlier one.
//
// body must not be changed any more, even after a failure: a socket may still be reading it. done
// is called before Forward returns only if the client is closed.
func (c *Client) Forward(node int32, method uint16, body []byte, done func(body []byte, err error)) {
	if c.closed.Load() {
		done(nil, fmt.Errorf("forward to node %d: %w: %w", node, ErrNotSent, ErrClosed))
		return
	}
	p, why := c.pool.peer(node), error(nil)
	switch {
	case p == nil:
		why = ErrPeerUnknown
	case c.pool.unknown.failing(node): // The node has just become a peer.
		why = errBehind
	default:
		p.forward.push(method, body, done)
		return
	}
	err := fmt.Errorf("forward to node %d: %w: %w", node, ErrNotSent, why)
	if !c.pool.unknown.fail(node, func() { done(nil, err) }) {
		done(nil, err)
	}
}

// pool has the peers and connections that the clones of a Client share.
type pool struct {
	cfg      Config
	handler  Handler
	refusals ratelog.Logger
	unknown  *unknownPeers
	peers    atomic.Pointer[map[int32]*peer] // replaced, never changed

	ctx     context.Context
	cancel  context.CancelFunc
	closing atomic.Bool
	wg      sync.WaitGroup

	mu   sync.Mutex
	refs int
	last map[int32]<-chan struct{} // by id; closed when the goroutines of the latest peer with that id have ended
}

func newPool(cfg Config, h Handler) *pool {
	p := &pool{
		cfg: cfg, handler: h, refs: 1,
		refusals: ratelog.Logger{Log: cfg.Logger, Clock: cfg.Clock, Interval: refusalInterval},
		last:     make(map[int32]<-chan struct{}),
	}
	p.peers.Store(&map[int32]*peer{})
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.unknown = newUnknownPeers(p.dropped)
	p.wg.Go(p.unknown.loop)
	p.wg.Go(p.expireForwards)
	return p
}

func (p *pool) peer(id int32) *peer { return (*p.peers.Load())[id] }

func (p *pool) ref() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.refs == 0 {
		return false
	}
	p.refs++
	return true
}

func (p *pool) unref() {
	p.mu.Lock()
	p.refs--
	last := p.refs == 0
	p.mu.Unlock()
	if !last {
		return
	}
	p.closing.Store(true)
	p.cancel()
	p.unknown.close()
	p.wg.Wait()
}

// dropped reports a dropped message to the handler. Once the pool closes nothing is reported,
// because the layers above are closing as well.
func (p *pool) dropped(node int32, group, to uint64, snapshot bool) {
	if !p.closing.Load() {
		p.handler.HandleDropped(node, group, to, snapshot)
	}
}

func (p *pool) add(id int32, addr string) error {
	if id < 0 || addr == "" {
		return fmt.Errorf("transport: add peer %d at %q: an id from 0 and an address are needed", id, addr)
	}
	if id == p.cfg.NodeID {
		return fmt.Errorf("transport: add peer %d: that is this node", id)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.refs == 0 {
		return ErrClosed
	}
	old := p.peer(id)
	if old != nil {
		if old.addr == addr {
			return nil
		}
		old.cancel()
	}
	n := newPeer(p, id, addr)
	before := p.last[id]
	n.forward.before = before
	p.replaceLocked(id, n)
	p.unknown.peerAdded(id)
	p.last[id] = n.done
	p.wg.Go(func() { n.run(before) })
	return nil
}

func (p *pool) remove(id int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.peer(id); old != nil {
		p.replaceLocked(id, nil)
		old.cancel()
	}
}

func (p *pool) replaceLocked(id int32, n *peer) {
	m := maps.Clone(*p.peers.Load())
	if n == nil {
		delete(m, id)
	} else {
		m[id] = n
	}
	p.peers.Store(&m)
}

// expireForwards ends forwards that have waited for Config.ForwardTimeout.
func (p *pool) expireForwards() {
	tick := time.NewTicker(min(max(p.cfg.ForwardTimeout/8, 5*time.Millisecond), time.Second))
	defer tick.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-tick.C:
		}
		for _, n := range *p.peers.Load() {
			n.forward.expire(p.cfg.Clock.Now())
		}
	}
}

// unknownPeers reports that messages and requests to nodes that are not peers could not be sent.
// The address of such a node is not known yet, or not any more. The reports are made on one
// goroutine (loop), because Send and Forward must not call the handler themselves.
type unknownPeers struct {
	dropped func(node int32, group, to uint64, snapshot bool)

	mu     sync.Mutex
	cond   sync.Cond
	seen   map[unknownKey]struct{} // reported since the node was last a peer
	queue  []func()                // for loop
	failed map[int32]int           // by node: requests whose failure is not reported yet
	closed bool

	unreported atomic.Int64 // sum of failed
}

type unknownKey struct {
	node int32
	dropKey
}

// maxUnknownKeys limits the memory of unknownPeers. At the limit all keys are forgotten, and their
// next messages are reported again.
const maxUnknownKeys = 64 << 10

func newUnknownPeers(dropped func(int32, uint64, uint64, bool)) *unknownPeers {
	o := &unknownPeers{dropped: dropped, seen: make(map[unknownKey]struct{}), failed: make(map[int32]int)}
	o.cond.L = &o.mu
	return o
}

func (o *unknownPeers) drop(node int32, env *Envelope) {
	if env.Group == 0 {
		return
	}
	key := unknownKey{node, dropKey{env.Group, env.To}}
	snapshot := env.isSnapshot()
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.seen[key]; (ok && !snapshot) || o.closed {
		return
	}
	if len(o.seen) >= maxUnknownKeys {
		clear(o.seen)
	}
	o.seen[key] = struct{}{}
	o.queue = append(o.queue, func() { o.dropped(node, key.group, key.to, snapshot) })
	o.cond.Signal()
}

// fail has report called on the goroutine of loop, for a request to a node that failed. It returns
// false if that goroutine has ended.
func (o *unknownPeers) fail(node int32, report func()) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	o.failed[node]++
	o.unreported.Add(1)
	o.queue = append(o.queue, func() {
		report()
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.failed[node]--; o.failed[node] == 0 {
			delete(o.failed, node)
		}
		o.unreported.Add(-1)
	})
	o.cond.Signal()
	return true
}

// failing reports whether the failure of a request to a node is not reported yet.
func (o *unknownPeers) failing(node int32) bool {
	if o.unreported.Load() == 0 { // This is nearly always so, and spares the lock.
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failed[node] > 0
}

// peerAdded is called when a node becomes a peer. If it is removed again, its dropped messages are
// reported again.
func (o *unknownPeers) peerAdded(node int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.seen, func(k unknownKey, _ struct{}) bool { return k.node == node })
}

// loop runs the queued calls, until close.
func (o *unknownPeers) loop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		for len(o.queue) == 0 {
			if o.closed {
				return
			}
			o.cond.Wait()
		}
		queue := o.queue
		o.queue = nil
		o.mu.Unlock()
		for _, fn := range queue {
			fn()
		}
		o.mu.Lock()
	}
}

func (o *unknownPeers) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.cond.Signal()
}
