package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// PartitionEnd is a partition with the offsets that were found for it.
type PartitionEnd struct {
	Topic     string
	Partition int32
	// Start is the log start offset, and End the offset after the last record. If another node leads, End may include
	// records that are not committed yet. End is -1 if it is unknown. Start is 0 if it is unknown.
	Start, End int64
}

// FindEnds fills in the offsets of partitions, with few requests to each other node that leads some.
// Unlike ListOffsets it does not confirm leadership with a quorum, so idle Raft groups stay quiescent,
// and the result may be slightly stale.
func (b *Broker) FindEnds(ctx context.Context, all []PartitionEnd) {
	img := b.env.Cluster.Image()
	asked := map[int32]map[string][]*PartitionEnd{} // by node and topic
	elsewhere := map[int32][]*PartitionEnd{}        // those without a replica here, by node
	for i := range all {
		e := &all[i]
		e.Start, e.End = 0, -1
		t := img.Topics.At(e.Topic)
		if t == nil || e.Partition < 0 || int(e.Partition) >= len(t.Partitions) {
			continue
		}
		leader, _ := b.view.liveLeader(img, t.Partitions[e.Partition].Group)
		if p, ok := b.env.Partitions.Replica(t.Partitions[e.Partition].Group); ok && p.Opened() {
			e.Start, e.End = p.LogStart(), p.HighWatermark() // a follower's offsets suffice if no leader can be asked
		}
		if leader < 0 || leader == b.env.Cluster.NodeID() {
			continue
		}
		if e.End < 0 {
			elsewhere[leader] = append(elsewhere[leader], e)
		}
		if asked[leader] == nil {
			asked[leader] = map[string][]*PartitionEnd{}
		}
		asked[leader][e.Topic] = append(asked[leader][e.Topic], e)
	}
	var work []func()
	for node, topics := range asked {
		work = append(work, func() { b.askEnds(ctx, img, node, topics) })
	}
	for node, ends := range elsewhere {
		for some := range slices.Chunk(ends, proxy.MaxReadable) {
			work = append(work, func() { b.askStarts(ctx, img, node, some) })
		}
	}
	if len(work) > 0 {
		request.InParallel(b.env.Clock, work, request.ParallelLookups)
	}
}

// askStarts asks a node for the log starts of its replicas.
func (b *Broker) askStarts(ctx context.Context, img *metadata.Image, node int32, ends []*PartitionEnd) {
	replicas := make([]proxy.Readable, len(ends))
	for i, e := range ends {
		replicas[i].RaftGroup = img.Topics.At(e.Topic).Partitions[e.Partition].Group
	}

	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	starts, err := proxy.AskReadable(ctx, b.env.Forwarder, node, replicas)
	if err != nil {
		return // the starts remain unknown
	}
	for i, start := range starts {
		ends[i].Start = max(start, 0)
	}
}

// askEnds asks the node that leads some partitions for the end of its current leader epoch, which
// is the offset of the next record.
func (b *Broker) askEnds(ctx context.Context, img *metadata.Image, node int32, topics map[string][]*PartitionEnd) {
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.SetVersion(4)
	req.ReplicaID = -1
	for name, ends := range topics {
		t := kmsg.OffsetForLeaderEpochRequestTopic{Topic: name}
		for _, e := range ends {
			_, epoch := b.env.Cluster.Leader(img.Topics.At(name).Partitions[e.Partition].Group)
			t.Partitions = append(t.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: e.Partition, CurrentLeaderEpoch: -1, LeaderEpoch: epoch})
		}
		req.Topics = append(req.Topics, t)
	}
	answer, err := b.env.AskPeer(ctx, access.OwnPermit, node, req)
	if err != nil {
		return // the offsets of the local replicas remain
	}
	for _, t := range answer.(*kmsg.OffsetForLeaderEpochResponse).Topics {
		ends := topics[t.Topic]
		for i, p := range t.Partitions { // in the order of the request
			if i < len(ends) && ends[i].Partition == p.Partition && p.ErrorCode == 0 && p.EndOffset >= 0 {
				ends[i].End = max(ends[i].End, p.EndOffset)
			}
		}
	}
}
