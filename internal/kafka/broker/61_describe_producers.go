package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeProducers (key 61), 0. KIP-664.
//
// Every replica answers from its applied state, as in Kafka. In proxy mode this node asks the leader.
// The timestamp is the largest in the producer's last batch, or -1 if an earlier release of Chronik
// applied that batch.

func init() {
	serve(api{
		key: 61, min: 0, max: 0, handle: handleDescribeProducers,
		access:    []need{{auth.Read, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleDescribeProducers(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeProducersRequest)
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	img := b.env.Cluster.Image()
	may, restore := withhold[kmsg.DescribeProducersRequestTopic, kmsg.DescribeProducersResponseTopic](b, rc, auth.Read, &req.Topics,
		func(t *kmsg.DescribeProducersRequestTopic) (string, bool) { return t.Topic, true })
	var topics []*kmsg.DescribeProducersRequestTopic // of each partition in the request
	var indexes []int32
	for i := range req.Topics {
		for _, index := range req.Topics[i].Partitions {
			topics, indexes = append(topics, &req.Topics[i]), append(indexes, index)
		}
	}
	parts := make([]kmsg.DescribeProducersResponseTopicPartition, len(indexes))
	err := request.Collect(b.env, ctx, rc, parts, func(i int, out *kmsg.DescribeProducersResponseTopicPartition) int64 {
		return b.describeProducers(ctx, rc, may, img, topics[i], indexes[i], out)
	})
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.DescribeProducersResponseTopic{Topic: t.Topic, Partitions: parts[:len(t.Partitions)]})
		parts = parts[len(t.Partitions):]
	}
	restore(&resp.Topics, func(t *kmsg.DescribeProducersRequestTopic) kmsg.DescribeProducersResponseTopic {
		out := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			p := kmsg.NewDescribeProducersResponseTopicPartition()
			p.Partition, p.ErrorCode = index, kerr.TopicAuthorizationFailed.Code
			p.ErrorMessage = &kerr.TopicAuthorizationFailed.Description
			out.Partitions = append(out.Partitions, p)
		}
		return out
	})
	return resp, err
}

// producerBytes is the memory of a producer in an answer, decoded and encoded.
const producerBytes = 100

// describeProducers describes the producers of a partition, and returns the memory that they take
// in the answer. It leaves them out if that alone exceeds MaxAnswerBytes.
func (b *Broker) describeProducers(
	ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image,
	rt *kmsg.DescribeProducersRequestTopic, index int32, out *kmsg.DescribeProducersResponseTopicPartition,
) (size int64) {
	out.Partition = index
	if err := controller.CheckTopicName(rt.Topic); err != nil {
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		return 0
	}
	at, kerror := b.locatePartition(rc, img, rt.Topic, &rt.UnknownTags, index)
	switch {
	case kerror != nil:
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, kerror)
	case at.local == nil:
		b.describeProducersAt(ctx, rc, may, &at, out)
	case !at.local.Opened():
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, kerr.NotLeaderForPartition)
	default:
		if size = int64(at.local.ProducerCount()) * producerBytes; size > int64(b.env.MaxAnswerBytes) {
			return size
		}
		for _, p := range at.local.Producers() {
			a := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
			a.ProducerID, a.ProducerEpoch, a.LastSequence, a.CoordinatorEpoch = p.ID, int32(p.Epoch), p.LastSequence, p.CoordinatorEpoch
			a.LastTimestamp, a.CurrentTxnStartOffset = p.LastTime, p.TransactionStart
			out.ActiveProducers = append(out.ActiveProducers, a)
		}
	}
	return int64(len(out.ActiveProducers)) * producerBytes
}

// describeProducersAt asks the node that leads the partition.
func (b *Broker) describeProducersAt(
	ctx context.Context, rc *request.Context, may access.Permit, at *partitionTarget,
	out *kmsg.DescribeProducersResponseTopicPartition,
) {
	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: at.topic.Name, Partitions: []int32{out.Partition}}}
	bind(&req.Topics[0].UnknownTags, at.topic)
	got, err := askLeader(b, ctx, may, at.node, req, func(r kmsg.Response) (parts []kmsg.DescribeProducersResponseTopicPartition) {
		for _, t := range r.(*kmsg.DescribeProducersResponse).Topics {
			parts = append(parts, t.Partitions...)
		}
		return parts
	})
	if err != nil {
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		return
	}
	*out = *got
}
