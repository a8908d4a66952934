package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// OffsetDelete (key 47), 0; never flexible. KIP-496.
//
// Partitions that do not exist are refused before the coordinator is asked (UNKNOWN_TOPIC_OR_PARTITION). If the group
// has an error, the answer has that error and no topics.

func init() {
	serve(api{
		key: 47, min: 0, max: 0, handle: handleOffsetDelete,
		access:    []need{{auth.Delete, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Logs(audit.OffsetsDeleted),
		forwarded: true,
	})
}

func handleOffsetDelete(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.OffsetDeleteRequest)
	may := b.guard.Permit(rc.Subject, auth.Delete, auth.Group, req.Group)
	if !may.Given() {
		resp := kmsg.NewPtrOffsetDeleteResponse()
		resp.ErrorCode, _ = b.env.Refusal(rc, kerr.GroupAuthorizationFailed)
		return resp, nil
	}
	_, restore := withhold[kmsg.OffsetDeleteRequestTopic, kmsg.OffsetDeleteResponseTopic](b, rc, auth.Read, &req.Topics,
		func(t *kmsg.OffsetDeleteRequestTopic) (string, bool) { return t.Topic, true })

	log := b.changesOf(rc, "group", req.Group)
	defer log.end()
	log.announceList("topics", namesOf(req.Topics, func(t kmsg.OffsetDeleteRequestTopic) string { return t.Topic }))

	resp, err := b.deleteOffsets(ctx, rc, may, req)
	if err == nil {
		log.partitions(offsetDeleteResults(req, resp), audit.OffsetsDeleted, "group", req.Group)
	}
	if err == nil && resp.ErrorCode == 0 {
		restore(&resp.Topics, func(t *kmsg.OffsetDeleteRequestTopic) kmsg.OffsetDeleteResponseTopic {
			out := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
			for i := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{
					Partition: t.Partitions[i].Partition, ErrorCode: kerr.TopicAuthorizationFailed.Code,
				})
			}
			return out
		})
	}
	return resp, err
}

// offsetDeleteResults returns the result of each partition, which may be the error of the whole request.
func offsetDeleteResults(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) partitionResults {
	results := partitionResults{}
	if resp.ErrorCode != 0 {
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				results.add(t.Topic, resp.ErrorCode, audit.Offset{Partition: p.Partition})
			}
		}
		return results
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results.add(t.Topic, p.ErrorCode, audit.Offset{Partition: p.Partition})
		}
	}
	return results
}

// deleteOffsets deletes the offsets that the client may delete.
func (b *Broker) deleteOffsets(ctx context.Context, rc *request.Context, may access.Permit, req *kmsg.OffsetDeleteRequest) (*kmsg.OffsetDeleteResponse, error) {
	answer, forwarded, err := b.router.routeGroup(ctx, rc, may, req.Group, b.env.RequestTimeout, req)
	if forwarded {
		return answer.(*kmsg.OffsetDeleteResponse), nil
	}

	img := b.env.Cluster.Image()
	resp := kmsg.NewPtrOffsetDeleteResponse()
	topics := make([]kmsg.OffsetDeleteResponseTopic, len(req.Topics))
	var ask []record.TopicPartition
	var at []*kmsg.OffsetDeleteResponseTopicPartition
	for i := range req.Topics {
		rt, ot := &req.Topics[i], &topics[i]
		ot.Topic = rt.Topic
		ot.Partitions = make([]kmsg.OffsetDeleteResponseTopicPartition, len(rt.Partitions))
		t, kerror := request.FindTopic(img, false, rt.Topic, [16]byte{})
		for j := range rt.Partitions {
			op := &ot.Partitions[j]
			op.Partition = rt.Partitions[j].Partition
			k := kerror
			if k == nil {
				_, k = request.FindPartition(t, op.Partition)
			}
			if k != nil {
				op.ErrorCode, _ = b.env.Refusal(rc, k)
				continue
			}
			ask, at = append(ask, record.TopicPartition{Topic: rt.Topic, Partition: op.Partition}), append(at, op)
		}
	}

	// The coordinator is asked even without a partition, because an error of the group takes precedence.
	var each []error
	if err == nil {
		each, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func([]error, error)) {
			b.coordinators.groups.DeleteOffsets(req.Group, ask, done)
		})
	}
	if err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
		resp.Topics = []kmsg.OffsetDeleteResponseTopic{}
		return resp, nil
	}
	for i, op := range at {
		op.ErrorCode, _ = b.env.Refusal(rc, each[i])
	}
	resp.Topics = topics
	return resp, nil
}
