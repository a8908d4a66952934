// Package roster knows on which nodes the replicas of a Raft group are, and addresses messages to them.
package roster

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// NoNode stands in place of a node id if the node is unknown. 0 is a valid node id.
const NoNode = -1

// Roster is one replica's list of the members of its Raft group, as the metadata image has them. Raft's own
// configuration may be ahead of it or behind it. A Roster is safe for concurrent use.
type Roster struct {
	raftGroup uint64
	self      uint64
	sender    Sender

	mu sync.Mutex // guards members, and is not held while a message is sent

	// Invariant: members is replaced as a whole and never changed, so callers may keep it.
	members []leadership.Member
}

// New returns the roster of the replica self.
func New(raftGroup, self uint64, sender Sender, members []leadership.Member) *Roster {
	return &Roster{raftGroup: raftGroup, self: self, sender: sender, members: slices.Clone(members)}
}

// Members returns all replicas, this one included. The slice is read-only.
func (r *Roster) Members() []leadership.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

// Set replaces the members.
func (r *Roster) Set(members []leadership.Member) {
	members = slices.Clone(members)
	r.mu.Lock()
	r.members = members
	r.mu.Unlock()
}

// NodeOf returns the node that a replica is on, or NoNode and false if it is unknown.
func (r *Roster) NodeOf(replica uint64) (node int32, ok bool) {
	for _, m := range r.Members() {
		if m.Replica == replica {
			return m.Node, true
		}
	}
	return NoNode, false
}

// VoterOn returns the one of voters that is on a node, or 0.
func (r *Roster) VoterOn(node int32, voters []uint64) uint64 {
	for _, m := range r.Members() {
		if m.Node == node && slices.Contains(voters, m.Replica) {
			return m.Replica
		}
	}
	return 0
}

// Peer returns the address of a replica on a node. The replica need not be a member.
func (r *Roster) Peer(replica uint64, node int32) Peer {
	return NewPeer(node, r.raftGroup, r.self, replica, r.sender)
}

// Peers returns the other members.
func (r *Roster) Peers() []Peer {
	members := r.Members()
	peers := make([]Peer, 0, len(members))
	for _, m := range members {
		if m.Replica != r.self {
			peers = append(peers, r.Peer(m.Replica, m.Node))
		}
	}
	return peers
}

// SendToLive sends a message to each other member whose node is alive.
func (r *Roster) SendToLive(nodes map[int32]leadership.NodeState, kind transport.Kind, body []byte) {
	for _, m := range r.Members() {
		if m.Replica != r.self && nodes[m.Node] == leadership.Alive {
			r.Peer(m.Replica, m.Node).Send(kind, body)
		}
	}
}

// Message returns a message from this replica that raft has not made.
func (r *Roster) Message(kind raftpb.MessageType, to, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: new(r.self), To: &to, Term: &term}
}

// Transmit gives a message to the transport as it is. Nobody may change it afterwards.
func (r *Roster) Transmit(node int32, m *raftpb.Message) {
	envelope := transport.Envelope{Kind: transport.KindRaft, Group: r.raftGroup, From: r.self, To: m.GetTo(), Raft: m}
	r.sender.Send(node, envelope)
}

// SendOthers sends the responses to other members, and returns those to this replica in the same array.
func (r *Roster) SendOthers(responses []*raftpb.Message) (own []*raftpb.Message) {
	own = responses[:0]
	for _, m := range responses {
		if m.GetTo() == r.self {
			own = append(own, m)
			continue
		}
		if node, ok := r.NodeOf(m.GetTo()); ok {
			r.Transmit(node, m)
		}
	}
	return own
}
