package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// In one-address mode clients reach all nodes at one address: that of a load balancer or a tunnel.
// Any node may receive any request:
//
//  1. Every node names the same broker, at that address, as the leader of every partition and as
//     every coordinator (frontID). So a client uses one connection for all partitions, and its
//     batches stay in order.
//  2. The node that has the client's connection checks the client's permissions (access.go).
//  3. Then this node answers the request, or forwards it to the node that a client with several
//     addresses would have asked (elsewhere). The other node answers, and does not forward the
//     request again.

// frontID returns the id of the broker that clients in one-address mode see: 1, or the id of the
// only node. It stays the same while the cluster has several nodes, or node 1. Clients open another
// connection for another id, and new batches on it could overtake those on the first.
func frontID(img *metadata.Image) int32 {
	if len(img.Nodes) == 1 {
		for id := range img.Nodes {
			return id
		}
	}
	return 1
}

// frontNode returns the node that answers requests about the broker frontID itself: the node with
// this id or, if there is none, the one with the lowest id.
func (b *Broker) frontNode(img *metadata.Image) int32 {
	return b.front.of(img, func() int32 {
		if id := frontID(img); img.Nodes[id] != nil {
			return id
		}
		front := b.cfg.Cluster.NodeID()
		for id := range img.Nodes {
			front = min(front, id)
		}
		return front
	})
}

// elsewhere returns the node to which a request about a Raft group must be forwarded: in
// one-address mode, its leader. It returns -1 if this node leads the group or, in other modes,
// tells the client which node does. known is false if the request must be forwarded, and no leader
// is known.
func (b *Broker) elsewhere(rc *RequestContext, raftGroup uint64) (node int32, known bool) {
	if !rc.Mode.OneAddress || rc.FromPeer {
		return -1, true
	}
	switch node, _ = b.cfg.Cluster.Leader(raftGroup); {
	case node == b.cfg.Cluster.NodeID():
		return -1, true
	default:
		return node, node >= 0
	}
}

// mayReachDeleted says whether a client that knows a topic which was created again may reach the
// leader of the deleted one, on a node that has not heard of the change. A quorum must then confirm
// the leader before an answer moves a consumer. That fails once the other replicas are deleted.
func mayReachDeleted(rc *RequestContext) bool { return rc.Mode.OneAddress || rc.FromPeer }

// imageWith returns this node's metadata. In one-address mode the client may have learnt of a new
// topic from another node earlier than this node. So if has says that the metadata lacks something
// that the request names, imageWith waits for the latest metadata. outdated says that the wait has
// failed.
func (b *Broker) imageWith(ctx context.Context, rc *RequestContext, has func(*metadata.Image) bool) (img *metadata.Image, outdated bool) {
	img = b.cfg.Cluster.Image()
	if !rc.Mode.OneAddress || has(img) {
		return img, false
	}
	defer rc.Quota.Rest(rc.Quota.Begin())
	return latestImage(b, ctx)
}

// latestImage waits for the latest metadata. If that fails it returns this node's, as outdated.
func latestImage(b *Broker, ctx context.Context) (img *metadata.Image, outdated bool) {
	ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, presentWait)
	defer cancel()
	if present, err := b.cfg.Controller.Read(ctx); err == nil {
		return present, false
	}
	return b.cfg.Cluster.Image(), true
}

// nodeNamed returns the node that a request about the configs of a broker is for. In one-address
// mode frontID stands for frontNode.
func (b *Broker) nodeNamed(rc *RequestContext, img *metadata.Image, broker string) string {
	if rc.Mode.OneAddress && broker == strconv.Itoa(int(frontID(img))) {
		return strconv.Itoa(int(b.frontNode(img)))
	}
	return broker
}

// fromFront forwards a request about a broker itself, for example its configs or directories, to
// frontNode in one-address mode. answer is nil if this node must answer.
func (b *Broker) fromFront(ctx context.Context, rc *RequestContext, may access.Permit, req kmsg.Request) (answer kmsg.Response, err error) {
	front := b.frontNode(b.cfg.Cluster.Image())
	if !rc.Mode.OneAddress || rc.FromPeer || front == b.cfg.Cluster.NodeID() || !b.cfg.Cluster.Live(front) {
		return nil, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, b.cfg.RequestTimeout)
	defer cancel()
	answer, err = b.askPeer(ctx, may, front, req)
	var refused *transport.RemoteError
	if errors.As(err, &refused) {
		return nil, nil // nodes of an earlier release answer such a request only to clients
	}
	if err != nil {
		return nil, coded(kerr.RequestTimedOut, err.Error())
	}
	return answer, nil
}

// place is a partition that a request names, and where the request is answered: by the replica
// local or, if that is nil, by another node.
type place struct {
	topic *metadata.Topic
	local Partition
	node  int32
}

// place finds a partition that a request names by its topic's name. tags are the tagged fields of
// the topic in the request.
func (b *Broker) place(rc *RequestContext, img *metadata.Image, topic string, tags *kmsg.Tags, index int32) (at place, kerror *kerr.Error) {
	if at.topic, kerror = topicAsked(rc, img, topic, tags); kerror != nil {
		return at, kerror
	}
	p, kerror := findPartition(at.topic, index)
	if kerror != nil {
		return at, kerror
	}
	if at.node, _ = b.elsewhere(rc, p.Group); at.node >= 0 {
		return at, nil
	}
	// A replica that does not lead is asked too, because it checks the client's leader epoch before
	// it refuses.
	if local, ok := b.cfg.Partitions.Replica(p.Group); ok {
		at.local = local
		return at, nil
	}
	return at, kerr.NotLeaderForPartition
}

// topicIDTag is the number of a tagged field that adds a topic's id to a forwarded request, for
// APIs that have only the topic's name. On the node that answers, the name may already belong to
// another topic. Nodes of an earlier release ignore the field.
const topicIDTag = 0x63_6872

// bind adds a topic's id to a request that is forwarded.
func bind(tags *kmsg.Tags, t *metadata.Topic) { tags.Set(topicIDTag, slices.Clone(t.ID[:])) }

// topicAsked returns the topic that a request names. If another node has forwarded the request with
// the topic's id (topicIDTag), the id counts, not the name.
func topicAsked(rc *RequestContext, img *metadata.Image, name string, tags *kmsg.Tags) (t *metadata.Topic, kerror *kerr.Error) {
	if rc.FromPeer {
		tags.Each(func(tag uint32, v []byte) {
			if tag != topicIDTag || len(v) != 16 {
				return
			}
			if t = img.TopicsByID.At([16]byte(v)); t == nil {
				kerror = kerr.UnknownTopicOrPartition // it was deleted, or this node has yet to hear of it
			}
		})
		if t != nil || kerror != nil {
			return t, kerror
		}
	}
	return findTopic(img, false, name, [16]byte{})
}

// askLeader forwards a request about one partition to the node that leads it. parts returns the
// partitions of the answer.
func askLeader[P any](b *Broker, ctx context.Context, may access.Permit, node int32, req kmsg.Request, parts func(kmsg.Response) []P) (*P, error) {
	answer, err := b.askPeer(ctx, may, node, req)
	if err != nil {
		return nil, coded(kerr.NotLeaderForPartition, err.Error())
	}
	got := parts(answer)
	if len(got) != 1 {
		return nil, fmt.Errorf("node %d has answered for %d partitions instead of one", node, len(got))
	}
	return &got[0], nil
}
