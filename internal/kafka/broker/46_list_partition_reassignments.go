package broker

import (
	"context"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ListPartitionReassignments (key 46), 0. KIP-455.
//
// Every node answers, from its image of the metadata. A replica that is replaced by another on the
// same node is not listed. A partition that the request names twice is listed twice, as in Kafka.
//
// In proxy mode no other answer has the real replicas of a partition. So the command "chronik reassign plan" also asks
// for the partitions that are not being reassigned (adminapi.AllPartitionsTag). They are listed only if the client may
// describe their topic.

func init() {
	serve(api{
		key: 46, min: 0, max: 0, handle: handleListPartitionReassignments,
		access: []need{{auth.Describe, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

func handleListPartitionReassignments(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListPartitionReassignmentsRequest)
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	if err := b.authorizer.mayCluster(rc, auth.Describe); err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	img := b.env.Cluster.Image()
	all := req.Topics != nil && adminapi.Has(&req.UnknownTags, adminapi.AllPartitionsTag)
	list := func(t *metadata.Topic, partitions iter.Seq[*metadata.Partition]) {
		out := kmsg.NewListPartitionReassignmentsResponseTopic()
		out.Topic = t.Name
		whole := all && b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, t.Name)
		for p := range partitions {
			adding, removing := p.Moves()
			if len(adding)+len(removing) == 0 && !whole {
				continue
			}
			o := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			o.Partition, o.Replicas, o.AddingReplicas, o.RemovingReplicas = p.Index, p.Nodes(), adding, removing
			out.Partitions = append(out.Partitions, o)
		}
		if len(out.Partitions) > 0 {
			resp.Topics = append(resp.Topics, out)
		}
	}
	if req.Topics == nil {
		size := int64(0)
		for name, t := range img.Topics.All() {
			for _, p := range t.Partitions {
				if p.Change != nil {
					size += int64(2*itemBytes + len(name))
				}
			}
		}
		if err := b.env.Reserve(ctx, rc, size); err != nil {
			return nil, err
		}
		for _, name := range b.view.sortedTopics(img) {
			list(img.Topics.At(name), slices.Values(img.Topics.At(name).Partitions))
		}
		return resp, nil
	}
	for _, asked := range req.Topics {
		if t := img.Topics.At(asked.Topic); t != nil {
			list(t, func(yield func(*metadata.Partition) bool) {
				for _, index := range asked.Partitions {
					if p, kerror := request.FindPartition(t, index); kerror == nil && !yield(p) {
						return
					}
				}
			})
		}
	}
	return resp, nil
}
