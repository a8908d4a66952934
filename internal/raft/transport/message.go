package transport

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"
)

// Kind is the kind of an Envelope.
type Kind uint8

const (
	// KindRaft carries a raft message in Envelope.Raft.
	KindRaft Kind = iota + 1
	// KindSnapStatus tells a leader the progress of a snapshot that it offered (multiraft).
	KindSnapStatus
	// KindDeltaRequest asks a leader for a range of segment bytes (partition).
	KindDeltaRequest
	// KindDeltaChunk answers a KindDeltaRequest.
	KindDeltaChunk
	// KindLeaders spreads a node's knowledge of leaders, as triples of Raft group, term and leader.
	// Group is 0.
	KindLeaders
	// KindEligibility tells the leader of a Raft group whether the sender should not lead
	// (multiraft).
	KindEligibility
	// KindProof carries checksums of the applied log between the leader of a Raft group and its
	// followers (partition).
	KindProof
	// KindAllowance asks a learner how much it may be sent, and carries the answer (multiraft).
	KindAllowance
	// KindSleep tells the followers of a Raft group that it has nothing to do (multiraft).
	KindSleep
	// KindWake wakes a sleeping Raft group.
	KindWake
	// KindPulse is a node-level heartbeat. Group is 0.
	KindPulse
	// KindLagging says which replicas lack records in the Raft groups that the sender leads
	// (cluster). Group is 0.
	KindLagging
	// KindProbe measures the delay of the bulk stream, and KindEcho answers it (health). Group is 0.
	KindProbe
	KindEcho
	// KindHealth has a node's measurements, and its assessment of the other nodes (health). Group
	// is 0.
	KindHealth
	// KindHandover has the locks and delays of share groups from a leader whose term has ended
	// (partition).
	KindHandover
	// KindReferences is a MsgApp with references in place of records that the receiver has downloaded (remote).
	KindReferences
)

// Envelope is one message between two replicas of a Raft group, or between two nodes (Group is 0
// then).
//
// From and To are replica ids, which the controller never assigns twice. A receiver drops an
// envelope that is not addressed to the replica that it has. The receiver owns Raft and Body once
// they are delivered. The sender must not change them after Send. Raft, the WAL's cache and the
// applier share the entries, so nobody changes those.
type Envelope struct {
	Kind     Kind
	Group    uint64 // of raft; 0: between nodes
	From, To uint64
	Raft     *raftpb.Message // nil unless Kind is KindRaft; its From and To equal the envelope's
	Body     []byte          // for every other kind; opaque to the transport

	entryCRC  uint32 // of the data of Raft's only entry, if presummed is set
	presummed bool
}

// Handler receives the messages of peers. The transport's goroutines call its methods, one at a
// time for each peer and stream, in the order in which the peer sent. HandleEnvelopes, HandlePeerUp
// and HandlePeerDown must not block.
type Handler interface {
	// HandleEnvelopes receives the messages of a frame. The handler may use the slice until it
	// returns. It owns the bytes that the envelopes refer to.
	HandleEnvelopes(from int32, envs []Envelope)
	// HandleDropped reports that messages to a peer were dropped, because the outbox was full or
	// the stream broke. It is called once for each burst and replica, so that raft can reset its
	// view of that follower (ReportUnreachable). group and to name the replica that missed the
	// messages. snapshot is true if a MsgSnap was among them.
	HandleDropped(peer int32, group, to uint64, snapshot bool)
	// HandlePeerUp reports that a peer is connected.
	HandlePeerUp(peer int32)
	// HandlePeerDown reports that a peer is not connected any more.
	HandlePeerDown(peer int32)
	// HandleCall answers a Call of a peer before ctx ends. The transport does not interpret method.
	HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error)
	// HandleForward starts to handle a Forward of a peer. It is called in the order in which the
	// peer sent, and must not block. The handler calls reply exactly once, from any goroutine and
	// at any time. It owns body.
	HandleForward(from int32, method uint16, body []byte, reply func(body []byte, err error))
}

// PayloadBytes returns the size of the envelope's body and of its entries' data.
func (e *Envelope) PayloadBytes() int {
	n := len(e.Body)
	for _, entry := range e.Raft.GetEntries() {
		n += len(entry.Data)
	}
	return n
}
