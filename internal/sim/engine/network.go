package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/clock"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Network connects processes as the transport does. A link has three streams: control, bulk and
// forwarded requests. It keeps the order of messages within a stream and not between streams. It
// reports lost messages to their sender, except for some that were in the buffers of a connection
// that broke. Processes notice after a while that a connection is gone.
type Network struct {
	w     *Cluster
	links [][]*Link              // indexed by the sender's id - 1, then the receiver's id - 1
	free  [][]transport.Envelope // arrays of delivered messages, to be used again
}

// maxFree limits the length of Network.free.
const maxFree = 64

const (
	streamControl = iota
	streamBulk
	streamForward
	streams
)

// Link is one direction between two nodes.
type Link struct {
	From, To *Node
	Cut      bool          // it loses all messages, and the sender's kernel notices
	HalfOpen bool          // it loses all messages unnoticed: a half-open connection
	Delay    time.Duration // added to every delay
	Loss     float64
	up       bool                          // the sender has a connection
	peer     *Process                      // the process at the other end of the connection
	checked  int                           // counts the scheduled checks; only the latest one runs
	last     [streams]time.Time            // when the last message arrives
	out      [streams][]transport.Envelope // messages sent at this instant, which wait for flush
	lost     []lostTo                      // losses that are yet to be reported, oldest first
	pending  []*exchange                   // requests without a response, oldest first
	forwards *forwardStream                // the stream for the next forwarded request; nil if it begins a new one

	// LateHangUps keeps the node that is called from hearing that the caller has given up.
	LateHangUps bool
	PacketLoss  PacketLoss
}

// lostTo records that messages to one replica of a Raft group were lost, and whether a snapshot was among them.
type lostTo struct {
	group, to uint64
	snapshot  bool
}

// exchange is a call or a forwarded request, from its sending to its answer.
type exchange struct {
	over bool
	done func(body []byte, err error)
	// forwardedOn is the stream of a forwarded request, and nil for a call.
	forwardedOn *forwardStream
}

func newNetwork(w *Cluster) *Network {
	n := &Network{w: w}
	n.grow()
	return n
}

// grow adds the links of new nodes.
func (n *Network) grow() {
	for len(n.links) < len(n.w.Nodes) {
		n.links = append(n.links, nil)
	}
	for i, a := range n.w.Nodes {
		for _, b := range n.w.Nodes[len(n.links[i]):] {
			n.links[i] = append(n.links[i], &Link{From: a, To: b})
		}
	}
}

// Link returns the link from one node to another. It returns nil if there is none.
func (n *Network) Link(from, to int32) *Link {
	if from == to || int(to) > len(n.links) || to < 1 {
		return nil
	}
	return n.links[from-1][to-1]
}

// Each calls f for every link, in a fixed order.
func (n *Network) Each(f func(l *Link)) {
	for i := range n.links {
		for k, l := range n.links[i] {
			if i != k {
				f(l)
			}
		}
	}
}

// open returns whether the connection of a link can work, which requires both directions to work. No peer dials a node
// that was removed from the cluster, but such a node dials the others if it is started.
func (n *Network) open(l *Link) bool {
	back := n.Link(l.To.ID, l.From.ID)
	return l.From.Up() && l.To.Up() && l.To.Standing != Removed && !l.Cut && !back.Cut && !l.HalfOpen && !back.HalfOpen &&
		!l.To.Process.joining() && !l.From.Process.retires(l.To.Process)
}

// check re-examines a link after a delay, because its state may have changed. It closes a connection that can no longer
// work, and opens a new connection if possible.
func (n *Network) check(l *Link, after time.Duration) {
	l.checked++
	turn := l.checked
	n.w.After(after, func() {
		if l.checked != turn || !l.From.Up() {
			return
		}
		open := n.open(l)
		if l.up && (!open || l.peer != l.To.Process) {
			n.down(l)
		}
		if open && !l.up && shakeHands(l.From.Process, l.To.Process) {
			l.up, l.peer = true, l.To.Process
			l.last = [streams]time.Time{}
			l.forwards = nil
			from := l.From.Process
			n.w.Log("%d reaches %d", l.From.ID, l.To.ID)
			from.tellCore(func(c *nodepkg.Core) { c.HandlePeerUp(l.To.ID) })
		}
	})
}

// down ends the connection of a link for its sender. The pending exchanges fail, oldest first.
func (n *Network) down(l *Link) {
	l.up, l.peer = false, nil
	p := l.From.Process
	n.w.Log("%d has lost %d", l.From.ID, l.To.ID)
	pending := l.pending
	l.pending = nil
	p.tellCore(func(c *nodepkg.Core) { c.HandlePeerDown(l.To.ID) })
	for _, x := range pending {
		n.finish(p, x, nil, fmt.Errorf("asking node %d: %w", l.To.ID, transport.ErrUnknownOutcome))
	}
}

func (n *Network) finish(p *Process, x *exchange, body []byte, err error) {
	if !x.over {
		x.over = true
		p.Callback(func() { x.done(body, err) })
	}
}

// maxKeepalive is the longest time in which a process notices that a connection is dead.
const maxKeepalive = 2 * time.Second

// keepalive draws how long it takes to notice that a connection is dead.
func (n *Network) keepalive() time.Duration { return n.between(300*time.Millisecond, maxKeepalive) }

func (n *Network) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(n.w.NetworkRand.Int64N(int64(hi-lo)+1))
}

// started connects a new process with the others, in both directions.
func (n *Network) started(p *Process) {
	for _, o := range n.w.Nodes {
		if o == p.Node {
			continue
		}
		l := n.Link(p.Node.ID, o.ID)
		l.up, l.peer, l.lost, l.pending = false, nil, nil, nil
		l.out = [streams][]transport.Envelope{}
		n.check(l, n.between(time.Millisecond, 30*time.Millisecond))
		n.check(n.Link(o.ID, p.Node.ID), n.between(time.Millisecond, 30*time.Millisecond))
	}
}

// accepts has the other nodes connect to a process that the cluster has admitted.
func (n *Network) accepts(p *Process) {
	for _, o := range n.w.Nodes {
		if o != p.Node {
			n.check(n.Link(o.ID, p.Node.ID), n.between(time.Millisecond, 30*time.Millisecond))
		}
	}
}

// ended breaks the connections of a process that has ended. Its kernel resets them. If a link is
// cut the reset does not arrive, and the other process notices by keepalive.
func (n *Network) ended(p *Process) {
	for _, o := range n.w.Nodes {
		if o == p.Node {
			continue
		}
		mine := n.Link(p.Node.ID, o.ID)
		mine.up, mine.peer, mine.lost, mine.pending = false, nil, nil, nil
		mine.out = [streams][]transport.Envelope{}
		mine.checked++
		if l := n.Link(o.ID, p.Node.ID); l.up {
			after := n.between(time.Millisecond, 20*time.Millisecond)
			if l.Cut || mine.Cut || mine.HalfOpen {
				after = n.keepalive()
			}
			n.check(l, after)
		}
	}
}

// Changed checks both directions of a link after a fault of it has begun or ended.
func (n *Network) Changed(l *Link) {
	for _, x := range []*Link{l, n.Link(l.To.ID, l.From.ID)} {
		if n.open(x) {
			n.check(x, n.between(5*time.Millisecond, 200*time.Millisecond))
		} else {
			n.check(x, n.keepalive())
		}
	}
}

func isBulk(env *transport.Envelope) bool {
	if env.Kind == transport.KindRaft {
		return env.Raft.GetType() == raftpb.MsgApp || env.Raft.GetType() == raftpb.MsgSnap
	}
	return env.Kind == transport.KindDeltaChunk || env.Kind == transport.KindProbe || env.Kind == transport.KindReferences
}

// loses draws whether the link loses a message that is sent now.
func (n *Network) loses(l *Link) bool {
	if l.Cut || l.HalfOpen {
		return true
	}
	r := l.Loss
	if !n.w.Healed {
		r += n.w.Noise.Drop
	}
	return r > 0 && n.w.NetworkRand.Float64() < r
}

// arrival draws after which time a message that is sent now on a stream arrives.
func (n *Network) arrival(l *Link, stream, size int) time.Duration {
	now := n.w.Clock.Now()
	at := now.Add(n.between(0, n.w.Config.NetDelay) + l.Delay + n.retransmissions(l, size))
	if at.Before(l.last[stream]) {
		at = l.last[stream]
	}
	l.last[stream] = at
	return at.Sub(now)
}

// Send implements node.Peers.
func (p *Process) Send(to int32, env transport.Envelope) {
	n := p.Node.w.Network
	l := n.Link(p.Node.ID, to)
	if p.Dead || l == nil {
		return
	}
	n.w.observer.Sent(p, &env)
	if !l.up || n.loses(l) {
		n.lose(p, l, &env)
		return
	}
	stream := streamControl
	if isBulk(&env) {
		stream = streamBulk
	}
	w := n.w
	if len(l.out[stream]) == 0 {
		// Messages that are sent at one instant arrive together, as the transport sends those of
		// many groups in one frame.
		dest := l.peer
		w.After(0, func() { n.flush(p, dest, l, stream) })
		if k := len(n.free); k > 0 {
			l.out[stream], n.free = n.free[k-1], n.free[:k-1]
		}
	}
	l.out[stream] = append(l.out[stream], cloneEnvelope(env))
	if !w.Healed && env.Kind == transport.KindRaft && w.Noise.Dup > 0 && w.NetworkRand.Float64() < w.Noise.Dup {
		w.Counts["messages duplicated"]++
		l.out[stream] = append(l.out[stream], cloneEnvelope(env))
	}
}

// flush sends the messages that were collected for a stream.
func (n *Network) flush(p, dest *Process, l *Link, stream int) {
	envs := l.out[stream]
	l.out[stream] = nil
	size := 0
	for i := range envs {
		size += envs[i].PayloadBytes()
	}
	if len(envs) > 0 {
		n.w.After(n.arrival(l, stream, size), func() { n.deliver(p, dest, l, envs) })
	}
}

// cloneEnvelope copies everything that the sender may change later.
func cloneEnvelope(env transport.Envelope) transport.Envelope {
	env.Body = bytes.Clone(env.Body)
	env.Raft = proto.CloneOf(env.Raft)
	return env
}

func (n *Network) deliver(p, dest *Process, l *Link, envs []transport.Envelope) {
	lost := dest.Dead || l.Cut || l.HalfOpen
	for i := range envs {
		if lost {
			n.lose(p, l, &envs[i])
			continue
		}
		n.w.Messages++
		l.From.Sent.add(envs[i].PayloadBytes())
		n.w.traceMessage(l, &envs[i])
		switch envs[i].Kind {
		case transport.KindSleep:
			n.w.Counts["replicas told to sleep"]++
		case transport.KindWake:
			n.w.Counts["replicas told to wake"]++
		}
		n.w.observer.Arrived(p, dest, &envs[i])
	}
	if !lost && dest.Core != nil && !dest.retires(p) && !estranged(p, dest) {
		dest.Core.HandleEnvelopes(l.From.ID, envs)
		n.w.Recheck(dest)
	}
	if len(n.free) < maxFree {
		clear(envs)
		n.free = append(n.free, envs[:0])
	}
}

// traceMessage adds a message that arrives to the trace.
func (w *Cluster) traceMessage(l *Link, env *transport.Envelope) {
	t, at, m := &w.trace, w.Clock.Now().Sub(Epoch), env.Raft
	t.Mix(uint64(at), uint64(l.From.ID)<<32|uint64(l.To.ID), env.Group, uint64(env.Kind), uint64(len(env.Body)))
	if env.Kind != transport.KindRaft {
		if t.sink != nil {
			t.print(at, fmt.Sprintf("%d->%d g%d kind %d, %d bytes", l.From.ID, l.To.ID, env.Group, env.Kind, len(env.Body)))
		}
		return
	}
	reject := uint64(0)
	if m.GetReject() {
		reject = 1
	}
	t.Mix(uint64(m.GetType()), m.GetTerm(), m.GetIndex(), m.GetLogTerm(), m.GetCommit(), uint64(len(m.Entries)), reject)
	if t.sink != nil {
		t.print(at, fmt.Sprintf("%d->%d g%d %v term %d index %d logterm %d commit %d entries %d reject %v",
			l.From.ID, l.To.ID, env.Group, m.GetType(), m.GetTerm(),
			m.GetIndex(), m.GetLogTerm(), m.GetCommit(), len(m.Entries), m.GetReject()))
	}
}

// lose drops a message. The sender gets a single report for all losses of a Raft group within a short time. Rarely it is
// not told at all, as when a connection dies with messages in its buffers.
func (n *Network) lose(p *Process, l *Link, env *transport.Envelope) {
	w := n.w
	w.Counts["messages lost"]++
	snapshot := env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgSnap
	if p.Dead {
		return
	}
	if l.HalfOpen || w.NetworkRand.Float64() < w.Noise.unreportedLoss {
		w.Counts["losses never reported"]++
		return
	}
	for i := range l.lost {
		if d := &l.lost[i]; d.group == env.Group && d.to == env.To {
			d.snapshot = d.snapshot || snapshot
			return
		}
	}
	l.lost = append(l.lost, lostTo{env.Group, env.To, snapshot})
	if len(l.lost) > 1 {
		return
	}
	w.After(n.between(0, 50*time.Millisecond), func() {
		if p.Dead {
			return
		}
		lost := l.lost
		l.lost = nil
		p.tellCore(func(c *nodepkg.Core) {
			for _, d := range lost {
				c.HandleDropped(l.To.ID, d.group, d.to, d.snapshot)
			}
		})
	})
}

// exchange sends a request on a stream. handle answers it in the other process.
func (n *Network) exchange(p *Process, l *Link, stream int, size int, x *exchange, handle func(dest *Process, reply func([]byte, error))) {
	l.pending = append(l.pending, x)
	end := func(body []byte, err error) {
		if i := slices.Index(l.pending, x); i >= 0 {
			l.pending = slices.Delete(l.pending, i, i+1)
		}
		n.finish(p, x, body, err)
	}
	dest := l.peer
	w := n.w
	if n.loses(l) {
		n.loseRequest(x)
		return
	}
	w.After(n.arrival(l, stream, size), func() {
		if dest.Dead || l.Cut || l.HalfOpen {
			n.loseRequest(x)
			return
		}
		w.Counts["requests between nodes"]++
		l.From.Sent.add(size)
		w.trace.Mix(uint64(w.Clock.Now().Sub(Epoch)), uint64(l.From.ID)<<32|uint64(l.To.ID), uint64(size))
		dest.Callback(func() {
			handle(dest, func(body []byte, err error) {
				back := n.Link(l.To.ID, l.From.ID)
				if dest.Dead || n.loses(back) {
					w.Counts["messages lost"]++
					return
				}
				body = bytes.Clone(body)
				l.To.Sent.add(len(body))
				w.After(n.arrival(back, stream, len(body)), func() {
					if !p.Dead && !back.Cut && !back.HalfOpen {
						end(body, err)
					}
				})
			})
		})
	})
}

// loseRequest drops a request. A call then ends when its connection breaks or its sender gives up.
func (n *Network) loseRequest(x *exchange) {
	n.w.Counts["messages lost"]++
	if x.forwardedOn != nil {
		x.forwardedOn.interrupt()
	}
}

var errStarting = errors.New("the node is still starting")

// tellCore calls tell in the process, if its node belongs to the cluster by then.
func (p *Process) tellCore(tell func(*nodepkg.Core)) {
	p.Callback(func() {
		if p.Core != nil {
			tell(p.Core)
		}
	})
}

// callTimeout bounds a call whose context has no deadline, as in the transport.
const callTimeout = 30 * time.Second

// Call implements node.Peers. As with gRPC, the node that is called knows the caller's deadline,
// and hears that the caller has given up if the link is healthy.
func (p *Process) Call(ctx context.Context, to int32, method uint16, body []byte) ([]byte, error) {
	request, from := bytes.Clone(body), p.Node.ID
	left := callTimeout
	if at, ok := ctx.Deadline(); ok {
		left = at.Sub(machineClock{p}.Now())
	}
	calling, hangUp := context.WithCancel(context.Background())
	defer func() {
		if l := p.Node.w.Network.Link(p.Node.ID, to); l != nil && !l.Cut && !l.HalfOpen && !l.LateHangUps {
			hangUp()
		}
	}()
	marks := p.greet(to)
	return p.call(ctx, to, len(body), func(dest *Process, reply func([]byte, error)) {
		if !dest.verify(marks, true) {
			return
		}
		p.Node.w.Spawn(dest, func() {
			out, err := []byte(nil), errStarting
			if dest.Core != nil && !estranged(p, dest) {
				ctx, cancel := clock.WithTimeout(calling, machineClock{dest}, left)
				defer cancel()
				out, err = dest.Core.HandleCall(ctx, from, method, request)
			}
			if err != nil {
				err = remoteError(dest.Node.ID, method, err)
			}
			reply(out, err)
		})
	})
}

// call sends a request to another process, and waits for the answer until ctx ends.
func (p *Process) call(ctx context.Context, to int32, size int, handle func(dest *Process, reply func([]byte, error))) ([]byte, error) {
	n, clk := p.Node.w.Network, machineClock{p}
	l := n.Link(p.Node.ID, to)
	switch {
	case l == nil:
		return nil, fmt.Errorf("call of node %d: %w", to, transport.ErrPeerUnknown)
	case p.Dead || !l.up:
		return nil, fmt.Errorf("call of node %d: %w", to, transport.ErrPeerDown)
	}
	var answer []byte
	var failure error
	x := &exchange{}
	x.done = func(body []byte, err error) { answer, failure = body, err }
	stream := streamControl
	if l.PacketLoss != (PacketLoss{}) {
		stream = streamForward // As in the transport, a call that waits for packets holds up no heartbeat.
	}
	n.exchange(p, l, stream, size, x, handle)
	clk.WaitUntil(func() bool { return x.over || ctx.Err() != nil })
	if !x.over {
		x.over = true
		return nil, fmt.Errorf("call of node %d: %w: %w", to, transport.ErrUnknownOutcome, ctx.Err())
	}
	return answer, failure
}

func remoteError(node int32, method uint16, err error) error {
	re := &transport.RemoteError{Node: node, Method: method, Message: err.Error()}
	var inner *transport.RemoteError
	if errors.As(err, &inner) {
		re.Code, re.Message = inner.Code, inner.Message
	}
	return re
}

// AddPeer implements node.Peers. The network knows all nodes.
func (p *Process) AddPeer(int32, string) error { return nil }

// Peers implements node.Peers. It leaves out nodes that were removed.
func (p *Process) Peers() (ids []int32) {
	for _, o := range p.Node.w.Nodes {
		if o != p.Node && o.Standing != Removed && o.Standing != Discarded {
			ids = append(ids, o.ID)
		}
	}
	return ids
}

// Connected implements node.Peers.
func (p *Process) Connected(to int32) bool {
	l := p.Node.w.Network.Link(p.Node.ID, to)
	return l != nil && l.up
}

// PeerVersion implements node.Peers.
func (p *Process) PeerVersion(to int32) uint32 {
	if !p.Connected(to) {
		return 0
	}
	return transport.ProtocolVersion
}

var _ nodepkg.Peers = (*Process)(nil)
