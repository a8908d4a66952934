package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeTopicPartitions (key 75), 0. KIP-966.
//
// Topics are sorted by name, and partitions by index. The number of partitions in an answer is limited, and the cursor
// says where the next request continues. A request without topics is for all topics. If the cursor's topic has been
// deleted in that case, the response continues with the next name. If the request lists topics, the cursor's topic must
// be among them.
//
// Unlike in Metadata, a partition without a leader has no error. The lists of eligible leader
// replicas are empty, because which replicas can lead depends on their Raft logs and not on the
// metadata.

func init() {
	serve(api{
		key: 75, min: 0, max: 0, handle: handleDescribeTopicPartitions,
		access: []need{{auth.Describe, auth.Topic}},
		audit:  audit.ReadOnly,
	})
}

// maxDescribedPartitions bounds the partitions of one answer (Kafka's
// max.request.partition.size.limit).
const maxDescribedPartitions = 2000

func handleDescribeTopicPartitions(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeTopicPartitionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	img := b.env.Cluster.Image()
	refused := b.withholdDescribed(rc, req)
	defer func() { resp.Topics = append(resp.Topics, refused...) }()
	if refused != nil && len(req.Topics) == 0 {
		return resp, nil // without names the request would be for all topics
	}
	names := b.describedTopics(req, img)
	shown := func(name string) bool {
		return (name != metadata.MetadataTopic || len(req.Topics) > 0) && b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name)
	}
	first := int32(0)
	if c := req.Cursor; c != nil {
		at, found := slices.BinarySearch(names, c.Topic)
		if c.Partition < 0 || !found && len(req.Topics) > 0 {
			for i := range req.Topics { // the answer has no error for the whole request
				resp.Topics = append(resp.Topics, b.failedTopic(rc, req.Topics[i].Topic, kerr.InvalidRequest))
			}
			return resp, nil
		}
		names = names[at:]
		if t := img.Topics.At(c.Topic); found && t != nil && shown(c.Topic) {
			first = min(c.Partition, int32(len(t.Partitions)))
		}
	}
	left := max(min(int(req.ResponsePartitionLimit), maxDescribedPartitions), 1)
	names, topics := page(img, names, shown, int(first)+left)
	b.missing.awaitLeaders(ctx, rc, topics)
	for _, name := range names {
		if left <= 0 {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: first}
			break
		}
		t := img.Topics.At(name)
		if t == nil || name == metadata.MetadataTopic {
			kerror := kerr.UnknownTopicOrPartition
			if controller.CheckTopicName(name) != nil {
				kerror = kerr.InvalidTopicException
			}
			resp.Topics = append(resp.Topics, b.failedTopic(rc, name, kerror))
			left-- // so that a request of unknown names is bounded too
			first = 0
			continue
		}
		end := min(int64(first)+int64(left), int64(len(t.Partitions)))
		resp.Topics = append(resp.Topics, b.describeTopic(rc, img, t, int64(first), end))
		left -= int(max(end-int64(first), 0))
		first = 0
		if end < int64(len(t.Partitions)) {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: int32(end)}
			break
		}
	}
	return resp, nil
}

// page returns the leading names, and their topics, that fill a response with the given number of partitions. If more
// names remain, it includes at least one of them, for the response's cursor. Names for which shown is false are left
// out.
func page(img *metadata.Image, names []string, shown func(string) bool, partitions int) (in []string, topics []*metadata.Topic) {
	for _, name := range names {
		if partitions < 0 {
			break
		}
		if !shown(name) {
			continue
		}
		in = append(in, name)
		if t := img.Topics.At(name); t != nil && name != metadata.MetadataTopic {
			topics = append(topics, t)
			partitions -= len(t.Partitions)
		} else {
			partitions--
		}
	}
	return in, topics
}

// withholdDescribed removes the topics that the client may not describe from a request, and returns
// their error entries. These have no topic ids, as if the topics did not exist.
func (b *Broker) withholdDescribed(rc *request.Context, req *kmsg.DescribeTopicPartitionsRequest) (refused []kmsg.DescribeTopicPartitionsResponseTopic) {
	if rc.Policy == nil {
		return nil
	}
	req.Topics = slices.DeleteFunc(slices.Clone(req.Topics), func(t kmsg.DescribeTopicPartitionsRequestTopic) bool {
		if b.guard.May(rc.Subject, auth.Describe, auth.Topic, t.Topic) {
			return false
		}
		refused = append(refused, b.failedTopic(rc, t.Topic, kerr.TopicAuthorizationFailed))
		return true
	})
	return refused
}

// describedTopics returns the names of the topics to describe, sorted and without repetitions. The
// slice is read-only.
func (b *Broker) describedTopics(req *kmsg.DescribeTopicPartitionsRequest, img *metadata.Image) []string {
	if len(req.Topics) == 0 {
		return b.view.sortedTopics(img)
	}
	names := make([]string, len(req.Topics))
	for i := range req.Topics {
		names[i] = req.Topics[i].Topic
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// failedTopic returns the answer for a topic with an error.
func (b *Broker) failedTopic(rc *request.Context, name string, err *kerr.Error) kmsg.DescribeTopicPartitionsResponseTopic {
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic = &name
	out.ErrorCode, _ = b.env.Refusal(rc, err)
	return out
}

// describeTopic describes the partitions [from, to) of a topic, none if from is not below to.
func (b *Broker) describeTopic(rc *request.Context, img *metadata.Image, t *metadata.Topic, from, to int64) kmsg.DescribeTopicPartitionsResponseTopic {
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	name := t.Name
	out.Topic, out.TopicID, out.IsInternal = &name, t.ID, t.Internal
	out.AuthorizedOperations = b.guard.OperationBits(rc.Subject, topicOperations, auth.Topic, name) // the request has no flag to ask; Kafka always says
	for i := from; i < to; i++ {
		out.Partitions = append(out.Partitions, b.describePartition(rc, img, t.Partitions[i]))
	}
	return out
}

func (b *Broker) describePartition(rc *request.Context, img *metadata.Image, p *metadata.Partition) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	out := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	out.Partition = p.Index
	out.LeaderID, out.LeaderEpoch = b.view.liveLeader(img, p.Group)
	out.EligibleLeaderReplicas, out.LastKnownELR = []int32{}, []int32{}
	if rc.Mode.ProxyMode {
		front := frontID(img) // as in Metadata
		out.LeaderID, out.Replicas, out.ISR = front, []int32{front}, []int32{front}
		return out
	}
	if _, ok := rc.Mode.Endpoint(img.Nodes[out.LeaderID]); !ok && out.LeaderID >= 0 {
		out.LeaderID, out.ErrorCode = -1, kerr.ListenerNotFound.Code
	}
	b.view.replicaLists(img, p, &out.Replicas, &out.ISR, &out.OfflineReplicas)
	return out
}
