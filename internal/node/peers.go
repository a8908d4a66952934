package node

import (
	"context"
	"encoding/binary"
	"errors"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// peers is the node's transport.Handler. It passes everything on to the core. Until the core is
// open, messages are dropped, and Raft sends them again. Only a Hello is answered then, by which
// nodes find each other before they form a cluster.
type peers struct {
	node       *Node
	callers    callers
	configured map[int32]string // the addresses of --peers, by node

	invitations chan bootstrap.Identity // requests to join another node's recovery; capacity 1
	excluded    excludedPeers
}

var errStarting = errors.New("the node is still starting")

// acceptCalls registers the calls that the node answers itself, and lets peers reach an opened core.
func (n *Node) acceptCalls(c *Core) {
	c.calls.Handle(rpc.MethodHistory, func(_ context.Context, _ int32, body []byte) ([]byte, error) {
		return n.history.HandleCall(body)
	})
	c.calls.Handle(rpc.MethodRefreshLogin, n.handleRefresh)
	n.diagnosticsEndpoint().Register(c.calls)
	c.expiry.Register(c.calls)
	n.core.Store(c)
}

// HandleEnvelopes implements transport.Handler.
func (p *peers) HandleEnvelopes(from int32, envs []transport.Envelope) {
	if c := p.node.core.Load(); c != nil {
		c.HandleEnvelopes(from, envs)
	}
}

// HandleDropped implements transport.Handler.
func (p *peers) HandleDropped(peer int32, group, to uint64, snapshot bool) {
	if c := p.node.core.Load(); c != nil {
		c.HandleDropped(peer, group, to, snapshot)
	}
}

// HandlePeerUp implements transport.Handler.
func (p *peers) HandlePeerUp(peer int32) {
	if c := p.node.core.Load(); c != nil {
		c.HandlePeerUp(peer)
	}
}

// HandlePeerDown implements transport.Handler.
func (p *peers) HandlePeerDown(peer int32) {
	if c := p.node.core.Load(); c != nil {
		c.HandlePeerDown(peer)
	}
}

// HandleCall implements transport.Handler.
func (p *peers) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	c := p.node.core.Load()
	if c == nil {
		return nil, errStarting
	}
	return c.HandleCall(ctx, from, method, body)
}

// HandleForward implements transport.Handler.
func (p *peers) HandleForward(from int32, method uint16, body []byte, reply func([]byte, error)) {
	c := p.node.core.Load()
	if c == nil {
		reply(nil, errStarting)
		return
	}
	c.HandleForward(from, method, body, reply)
}

// hello returns this node's description of its cluster for a Hello, and for the answer to one. The payload is the
// incarnation as a uvarint. In a request, the invitation to this node's recovery follows, if there is one. In a
// response, one more byte follows if this node is still joining. In the response to a probe (fence.go), the lineage
// follows instead.
func (p *peers) hello(from transport.PeerInfo) transport.PeerInfo {
	p.receiveInvitation(from)
	in := p.node.formation.Answer()
	info := transport.PeerInfo{ClusterID: in.ClusterID, Payload: binary.AppendUvarint(nil, in.Incarnation)}
	if from.Dir == uuid.Nil() {
		info.Payload = append(info.Payload, p.invitation()...)
	} else if incarnation, ok := parseProbe(from); ok {
		info.Payload = append(info.Payload, p.respondToProbe(from, incarnation)...)
	} else if p.joining() {
		info.Payload = append(info.Payload, 1)
	}
	for _, f := range in.Set {
		info.Founding = append(info.Founding, transport.Founder{NodeID: f.Node, Dir: f.Dir})
	}
	return info
}

// ask sends a peer a Hello, and returns the answer.
func (p *peers) ask(ctx context.Context, addr string) (bootstrap.Info, error) {
	info, err := p.node.client.Hello(ctx, addr)
	if err != nil {
		return bootstrap.Info{}, err
	}
	in := bootstrap.Info{Node: info.NodeID, Dir: info.Dir, ClusterID: info.ClusterID}
	if incarnation, n := binary.Uvarint(info.Payload); n > 0 {
		in.Incarnation, in.Joining = incarnation, len(info.Payload) > n
	}
	for _, f := range info.Founding {
		in.Set = append(in.Set, bootstrap.Founder{Node: f.NodeID, Dir: f.Dir})
	}
	return in, nil
}

var _ transport.Handler = (*peers)(nil)
var _ broker.Forwarder = (*transport.Client)(nil)
