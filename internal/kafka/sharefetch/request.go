package sharefetch

import (
	"errors"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// The session epochs with a meaning of their own (KIP-932). Positive epochs count the requests of a session.
const (
	epochOpen  = 0  // opens a session, which only a ShareFetch may do
	epochClose = -1 // ends the session, and releases its locks
)

// NoSession is the session epoch of requests from the HTTP gateway (request.HTTPListener), which have no share session.
// Such a request acquires records from the partitions that it names, in their order, and closing its connection
// releases no records. Its acks are rejected for any record that the member has not locked
// (partition.ShareMember.Strict).
const NoSession = adminapi.NoShareSession

// shareRequest is a ShareFetch or a ShareAcknowledge in progress.
//
// In proxy mode the session stays on the client's node. That node sends the leaders requests of the
// same two APIs, which they carry out without a session.
type shareRequest struct {
	engine        *Engine
	rc            *request.Context
	may           access.Permit
	member        partition.ShareMember
	config        *shareConfig
	epoch         int32                   // of the share session; may be epochOpen, epochClose or NoSession
	renews        bool                    // the request may renew locks (IsRenewAck)
	alwaysForward bool                    // forward to the leaders as in proxy mode, on any listener
	fetch         *kmsg.ShareFetchRequest // nil for a ShareAcknowledge

	session   *shareSession   // nil if the request ends its session, has NoSession, or was forwarded
	interrupt <-chan struct{} // closed to end the long poll (shareSession.next)

	parts  []*sharePart
	byKey  map[consumer.Partition]*sharePart
	wanted []*sharePart // the partitions to acquire records from, in order
	acked  bool         // some partition has acks
}

// sharePart is a partition that a request or its session names.
type sharePart struct {
	consumer.Partition
	named bool // the request itself lists the partition
	sent  []share.Ack
	acks  []share.Ack // the acks in sent, or nil if this node rejects them

	raftGroup uint64
	node      int32             // the node to forward to, or proxy.NoNode for this node
	local     *partition.Shares // set unless the partition is forwarded, or there is an error
	ticket    partition.ShareTicket
	ackResult *pendingResult // the result of the acks that were passed to local

	err, ackErr error
	records     []byte
	locked      []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
}

// forwarded reports whether another node is asked for the partition.
func (p *sharePart) forwarded() bool { return proxy.IsNode(p.node) }

func newShareRequest(e *Engine, rc *request.Context, group, member *string, epoch int32) *shareRequest {
	op := &shareRequest{engine: e, rc: rc, epoch: epoch, byKey: map[consumer.Partition]*sharePart{}}
	if group != nil {
		op.member.Group = *group
	}
	if member != nil {
		op.member.ID = *member
	}

	op.config = e.config(e.env.Cluster.Image(), op.member.Group)
	op.member.Settings = op.config.Settings
	op.member.Worker = adminapi.IsWorker(rc.Client())
	op.member.DefaultIsolation = op.config.defaultIsolation
	op.member.Strict = epoch == NoSession
	op.member.Via = share.Via(e.env.Cluster.NodeID(), 0)
	if rc.FromPeer {
		op.member.Via = share.Via(rc.Peer, 0)
	}
	return op
}

// part returns a partition of the request, which it adds if needed.
func (op *shareRequest) part(key consumer.Partition) *sharePart {
	p := op.byKey[key]
	if p == nil {
		p = &sharePart{Partition: key, node: proxy.NoNode}
		op.byKey[key] = p
		op.parts = append(op.parts, p)
	}
	return p
}

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// nameSharePart adds a partition that the request names, with its acks.
func nameSharePart[B ackBatch | kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch](op *shareRequest, topic [16]byte, index int32, batches []B) {
	p := op.part(consumer.Partition{Topic: topic, Index: index})
	p.named = true
	for _, b := range batches {
		a := ackBatch(b)
		p.sent = append(p.sent, share.Ack{First: a.FirstOffset, Last: a.LastOffset, Types: a.AcknowledgeTypes})
		op.acked = true
	}
}

// begin is the first stage: it validates and authorizes the request, enters its session, and starts the local acks. An
// error fails the whole request.
func (op *shareRequest) begin() error {
	if err := op.authorize(); err != nil {
		return err
	}
	if err := op.enterSession(); err != nil {
		return err
	}

	op.resolve(op.parts)
	op.beginAcks(op.parts)
	return nil
}

// authorize checks the ids of the group and the member, and gets the permit to read from the group.
func (op *shareRequest) authorize() error {
	member := &op.member
	if member.Group == "" || len(member.Group) > math.MaxInt16 {
		return request.Coded(kerr.InvalidRequest, "the group id is empty or too long")
	}

	op.may = op.engine.env.Guard.Permit(op.rc.Subject, auth.Read, auth.Group, member.Group)
	if !op.may.Given() {
		return kerr.GroupAuthorizationFailed
	}

	if member.ID == "" || len(member.ID) > consumer.MaxName {
		return request.Coded(kerr.InvalidRequest, "the member id is empty or too long")
	}
	return nil
}

// enterSession enters the request's session, if it has one on this node.
func (op *shareRequest) enterSession() error {
	fromGateway := op.epoch == NoSession && op.rc.Mode.Name == request.HTTPListener
	if op.rc.FromPeer || fromGateway {
		op.wanted = op.parts // Without a session, the request itself names all partitions.
		return nil
	}

	if op.fetch == nil {
		return op.enterForAcknowledge()
	}
	return op.enterForFetch()
}

// enterForAcknowledge is enterSession for a client's ShareAcknowledge.
func (op *shareRequest) enterForAcknowledge() error {
	switch op.epoch {
	case NoSession:
		op.alwaysForward = true // Any node accepts such acks (adminapi.NoShareSession).
		return nil
	case epochOpen:
		return kerr.InvalidShareSessionEpoch
	}
	return op.engine.sessions.enter(op, nil)
}

// enterForFetch is enterSession for a client's ShareFetch.
func (op *shareRequest) enterForFetch() error {
	if op.epoch == epochOpen && op.acked {
		return request.Coded(kerr.InvalidRequest, "a request that opens a share session can't have acknowledgements")
	}

	fetch := op.fetch
	hasLimits := fetch.MaxBytes != 0 || fetch.MinBytes != 0 || fetch.MaxRecords != 0 || fetch.MaxWaitMillis != 0
	if op.renews && hasLimits {
		return request.Coded(kerr.InvalidRequest, "a request that renews locks must have 0 for its limits of bytes, records and time")
	}

	err := op.engine.sessions.enter(op, fetch.ForgottenTopicsData)
	if errors.Is(err, kerr.ShareSessionLimitReached) {
		op.engine.refusals.add(op.member.Group, op.engine.env.Clock.Now())
	}
	return err
}

// resolve finds the leaders of partitions.
func (op *shareRequest) resolve(parts []*sharePart) {
	img := op.engine.env.Cluster.Image()
	for _, p := range parts {
		kerror := op.find(img, p)
		if kerror != nil {
			p.err = kerror
		}
	}
}

// find authorizes a partition, and gives it either the node to forward to or its local replica.
func (op *shareRequest) find(img *metadata.Image, p *sharePart) *kerr.Error {
	topic, kerror := request.FindTopic(img, true, "", p.Topic)
	if kerror != nil {
		return kerror
	}
	if !op.engine.env.Guard.May(op.rc.Subject, auth.Read, auth.Topic, topic.Name) {
		return kerr.TopicAuthorizationFailed
	}

	found, kerror := request.FindPartition(topic, p.Index)
	if kerror != nil {
		return kerror
	}
	p.raftGroup = found.Group

	rc := op.rc
	if op.alwaysForward {
		rc = &request.Context{Mode: request.ListenerConfig{ProxyMode: true}}
	}
	p.node, _ = op.engine.env.ForwardTarget(rc, p.raftGroup)
	if p.forwarded() {
		return nil
	}

	local := op.engine.replica(p.raftGroup)
	if local == nil {
		return kerr.NotLeaderForPartition
	}
	p.local = local.Shares()
	p.ticket = p.local.Ticket()
	return nil
}

// byNode groups the partitions without errors by the node that is asked, and keeps their order.
func byNode(parts []*sharePart) (groups [][]*sharePart) {
	for _, p := range parts {
		if p.err != nil {
			continue
		}

		i := slices.IndexFunc(groups, func(g []*sharePart) bool { return g[0].node == p.node })
		if i < 0 {
			groups = append(groups, []*sharePart{p})
		} else {
			groups[i] = append(groups[i], p)
		}
	}
	return groups
}
