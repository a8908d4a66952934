package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// OffsetForLeaderEpoch (key 23), 2–4. KIP-101, KIP-320.
//
// v2  current leader epoch
// v3  replica id
// v4  flexible
//
// For an epoch that is unknown or in the future the answer is epoch -1 and offset -1, without an
// error.

func init() {
	serve(api{
		key: 23, min: 2, max: 4, handle: handleOffsetForLeaderEpoch,
		access:    []need{{auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

// The topics of a request and of a response.
type (
	epochQuestion = kmsg.OffsetForLeaderEpochRequestTopic
	epochAnswer   = kmsg.OffsetForLeaderEpochResponseTopic
)

func handleOffsetForLeaderEpoch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.OffsetForLeaderEpochRequest)
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	may, restore := b.withholdEpochs(rc, req)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	resp.Topics = make([]kmsg.OffsetForLeaderEpochResponseTopic, len(req.Topics))
	img := b.env.Cluster.Image()
	var work []func()
	for i := range req.Topics {
		rt, ot := &req.Topics[i], &resp.Topics[i]
		ot.Topic = rt.Topic
		ot.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(rt.Partitions))
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &ot.Partitions[j]
			op.Default()
			op.Partition, op.LeaderEpoch, op.EndOffset = rp.Partition, -1, -1
			work = append(work, func() {
				if k := b.epochEnd(ctx, rc, may, img, rt, rp, op); k != nil {
					b.env.CountRefusal(rc, k)
					op.ErrorCode, op.LeaderEpoch, op.EndOffset = k.Code, -1, -1
				}
			})
		}
	}
	request.InParallel(b.env.Clock, work, request.ParallelLookups)
	restore(&resp.Topics, func(t *kmsg.OffsetForLeaderEpochRequestTopic) kmsg.OffsetForLeaderEpochResponseTopic {
		out := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for i := range t.Partitions {
			p := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			p.Partition, p.ErrorCode = t.Partitions[i].Partition, kerr.TopicAuthorizationFailed.Code
			out.Partitions = append(out.Partitions, p)
		}
		return out
	})
	return resp, nil
}

// withholdEpochs is withhold for this API. As in Kafka, CLUSTER_ACTION on the cluster covers all topics.
func (b *Broker) withholdEpochs(rc *request.Context, req *kmsg.OffsetForLeaderEpochRequest) (
	access.Permit, func(*[]epochAnswer, func(*epochQuestion) epochAnswer),
) {
	// Trial mode allows everything, and must log the permissions on topics that the client lacks.
	if access.Enforced(rc.Policy) && b.guard.Sees(rc.Subject, auth.ClusterAction, auth.Cluster, auth.ClusterName) {
		may := b.guard.Permit(rc.Subject, auth.ClusterAction, auth.Cluster, auth.ClusterName)
		return may, func(*[]epochAnswer, func(*epochQuestion) epochAnswer) {}
	}

	name := func(t *epochQuestion) (string, bool) { return t.Topic, true }
	return withhold[epochQuestion, epochAnswer](b, rc, auth.Describe, &req.Topics, name)
}

func (b *Broker) epochEnd(
	ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image,
	rt *kmsg.OffsetForLeaderEpochRequestTopic, rp *kmsg.OffsetForLeaderEpochRequestTopicPartition,
	op *kmsg.OffsetForLeaderEpochResponseTopicPartition,
) *kerr.Error {
	at, kerror := b.locatePartition(rc, img, rt.Topic, &rt.UnknownTags, rp.Partition)
	if kerror != nil {
		return kerror
	}
	if at.local != nil {
		epoch, end, err := at.local.EpochEnd(ctx, rp.CurrentLeaderEpoch, rp.LeaderEpoch)
		if err == nil && rc.MayReachDeleted() { // The client would take a lower end for a truncation.
			err = at.local.Confirm(ctx)
		}
		if err != nil {
			return request.FetchError(err)
		}
		op.LeaderEpoch, op.EndOffset = epoch, end
		return nil
	}
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.SetVersion(4)
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: at.topic.Name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{*rp}}}
	bind(&req.Topics[0].UnknownTags, at.topic)
	got, err := askLeader(b, ctx, may, at.node, req, func(r kmsg.Response) (parts []kmsg.OffsetForLeaderEpochResponseTopicPartition) {
		for _, t := range r.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			parts = append(parts, t.Partitions...)
		}
		return parts
	})
	if err != nil {
		return request.ErrorOf(err)
	}
	op.LeaderEpoch, op.EndOffset = got.LeaderEpoch, got.EndOffset
	return kerr.TypedErrorForCode(got.ErrorCode)
}
