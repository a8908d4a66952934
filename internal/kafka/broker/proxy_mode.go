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
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Package request describes proxy mode. This file has the virtual broker that clients see in that mode
// (the "front"), and the forwarding of requests about that broker or about one partition.

// frontID returns the id of the virtual broker that clients in proxy mode see: 1, or the id of the only node. The id
// does not change as long as the cluster has several nodes or consists of node 1. It must be stable because a client
// opens a new connection for a new id, and batches on that connection could overtake batches on the old connection.
func frontID(img *metadata.Image) int32 {
	if len(img.Nodes) == 1 {
		for id := range img.Nodes {
			return id
		}
	}
	return 1
}

// frontBroker maps the virtual broker of proxy mode to a real node.
type frontBroker struct {
	env  *request.Env
	node request.PerImage[int32] // caches frontNode
}

// frontNode returns the node that answers requests about the broker frontID itself: the node with
// this id or, if there is none, the one with the lowest id.
func (fb *frontBroker) frontNode(img *metadata.Image) int32 {
	return fb.node.Of(img, func() int32 {
		if id := frontID(img); img.Nodes[id] != nil {
			return id
		}
		front := fb.env.Cluster.NodeID()
		for id := range img.Nodes {
			front = min(front, id)
		}
		return front
	})
}

// nodeNamed returns the node that a request about the configs of a broker is for. In proxy mode frontID
// stands for frontNode.
func (fb *frontBroker) nodeNamed(rc *request.Context, img *metadata.Image, broker string) string {
	if rc.Mode.ProxyMode && broker == strconv.Itoa(int(frontID(img))) {
		return strconv.Itoa(int(fb.frontNode(img)))
	}
	return broker
}

// route forwards a request about a broker itself, for example its configs or directories, to
// frontNode in proxy mode. Its results are like those of coordinatorRouter.
func (fb *frontBroker) route(
	ctx context.Context, rc *request.Context, may access.Permit, req kmsg.Request,
) (answer kmsg.Response, forwarded bool, err error) {
	front := fb.frontNode(fb.env.Cluster.Image())
	if !rc.Mode.ProxyMode || rc.FromPeer || front == fb.env.Cluster.NodeID() || !request.Healthy(fb.env.Cluster, front) {
		return nil, false, nil
	}

	ctx, cancel := clock.WithTimeout(ctx, fb.env.Clock, fb.env.RequestTimeout)
	defer cancel()
	answer, err = fb.env.AskPeer(ctx, may, front, req)
	var refused *transport.RemoteError
	if errors.As(err, &refused) {
		return nil, false, nil // That node may still be starting.
	}
	if err != nil {
		return nil, false, request.Coded(kerr.RequestTimedOut, err.Error())
	}
	return answer, true, nil
}

// partitionTarget is a requested partition and where to serve it: from the replica local or, if that is
// nil, from another node.
type partitionTarget struct {
	topic *metadata.Topic
	local request.Partition
	node  int32
}

// locatePartition finds a partition that a request names by its topic's name. tags are the tagged
// fields of the topic in the request.
func (b *Broker) locatePartition(
	rc *request.Context, img *metadata.Image, topic string, tags *kmsg.Tags, index int32,
) (at partitionTarget, kerror *kerr.Error) {
	if at.topic, kerror = topicAsked(rc, img, topic, tags); kerror != nil {
		return at, kerror
	}
	p, kerror := request.FindPartition(at.topic, index)
	if kerror != nil {
		return at, kerror
	}
	if at.node, _ = b.env.ForwardTarget(rc, p.Group); at.node >= 0 {
		return at, nil
	}
	// A replica that does not lead is asked too, because it checks the client's leader epoch before
	// it refuses.
	if local, ok := b.env.Partitions.Replica(p.Group); ok {
		at.local = local
		return at, nil
	}
	return at, kerr.NotLeaderForPartition
}

// topicIDTag is the number of a tagged field that adds a topic's id to a forwarded request, for
// APIs that have only the topic's name. On the node that answers, the name may already belong to
// another topic.
const topicIDTag = 0x63_6872

// bind adds a topic's id to a request that is forwarded.
func bind(tags *kmsg.Tags, t *metadata.Topic) { tags.Set(topicIDTag, slices.Clone(t.ID[:])) }

// topicAsked returns the topic that a request names. If another node has forwarded the request with
// the topic's id (topicIDTag), the id counts, not the name.
func topicAsked(rc *request.Context, img *metadata.Image, name string, tags *kmsg.Tags) (t *metadata.Topic, kerror *kerr.Error) {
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
	return request.FindTopic(img, false, name, [16]byte{})
}

// askLeader forwards a request about one partition to the node that leads it. parts returns the
// partitions of the answer.
func askLeader[P any](b *Broker, ctx context.Context, may access.Permit, node int32, req kmsg.Request, parts func(kmsg.Response) []P) (*P, error) {
	answer, err := b.env.AskPeer(ctx, may, node, req)
	if err != nil {
		return nil, request.Coded(kerr.NotLeaderForPartition, err.Error())
	}
	got := parts(answer)
	if len(got) != 1 {
		return nil, fmt.Errorf("node %d has answered for %d partitions instead of one", node, len(got))
	}
	return &got[0], nil
}
