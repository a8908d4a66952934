package roster

import "github.com/chronik-go/chronik/internal/raft/transport"

// Sender sends envelopes to nodes: a transport.Client, or a simulated network. Send never blocks.
// An envelope that can't be sent is dropped.
type Sender interface {
	Send(node int32, env transport.Envelope)
}

// Peer is a replica on another node.
type Peer struct {
	Node    int32
	Group   uint64
	Self    uint64 // the id of the replica that sends to the Peer
	Replica uint64 // the id of the Peer
	// Throttleable says that traffic to the Peer may be throttled, because this replica leads and
	// commits entries without waiting for the Peer. It is only set in the Receive of a
	// transport.KindDeltaRequest.
	Throttleable bool
	// Congested says that earlier messages to the Peer may still be on their way: its send queue is not empty, and none
	// was lost since its last request. It is set where Throttleable is.
	Congested bool
	sender    Sender
}

// NewPeer makes a Peer.
func NewPeer(node int32, raftGroup, self, replica uint64, s Sender) Peer {
	return Peer{Node: node, Group: raftGroup, Self: self, Replica: replica, sender: s}
}

// Send sends a message to the peer. It may be lost.
func (p Peer) Send(kind transport.Kind, body []byte) {
	p.sender.Send(p.Node, transport.Envelope{Kind: kind, Group: p.Group, From: p.Self, To: p.Replica, Body: body})
}
