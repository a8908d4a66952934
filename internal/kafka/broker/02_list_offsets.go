package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// ListOffsets (key 2), 1–11.
//
// v1 one offset for a timestamp, instead of the list of v0 v2 isolation level; without transactions
// the last stable offset is the high watermark v4 leader epochs (KIP-320) v6 flexible v7 max
// timestamp, -3 (KIP-734) v8 earliest local, -4; v9 latest tiered, -5 (KIP-405); v11 earliest
// pending upload, -6 (KIP-1023) v10 timeout
//
// Before the leader answers with the latest offset, a quorum confirms that it still leads
// (docs/internals/raft.md, rule 17).
//
// librdkafka does not retry UNKNOWN_TOPIC_OR_PARTITION here, but follows auto.offset.reset, and may
// skip to the end. So in proxy mode, where any node may be asked, only the latest metadata causes that
// error. A node that may be behind answers NOT_LEADER_OR_FOLLOWER.

func init() {
	serve(api{
		key: 2, min: 1, max: 11, handle: handleListOffsets,
		access:    []need{{auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

// sinceVersion has the first version that knows each special timestamp. No version knows other
// negative ones.
var sinceVersion = map[int64]int16{-1: 1, -2: 1, -3: 7, -4: 8, -5: 9, -6: 11}

func handleListOffsets(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListOffsetsRequest)
	timeout := b.env.RequestTimeout
	if rc.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = min(timeout, time.Duration(req.TimeoutMillis)*time.Millisecond)
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, timeout)
	defer cancel()

	may, restore := withhold[kmsg.ListOffsetsRequestTopic, kmsg.ListOffsetsResponseTopic](b, rc, auth.Describe, &req.Topics,
		func(t *kmsg.ListOffsetsRequestTopic) (string, bool) { return t.Topic, true })
	resp := kmsg.NewPtrListOffsetsResponse()
	resp.Topics = make([]kmsg.ListOffsetsResponseTopic, len(req.Topics))
	img, outdated := b.env.Cluster.Image(), false
	if rc.Mode.ProxyMode && !hasListed(img, req) {
		img, outdated = b.env.LatestImage(ctx)
	}
	asked, answered := map[request.PartKey]int{}, map[request.PartKey]bool{}
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			asked[request.PartKey{Topic: req.Topics[i].Topic, Index: req.Topics[i].Partitions[j].Partition}]++
		}
	}
	var work []func()
	for i := range req.Topics {
		rt, ot := &req.Topics[i], &resp.Topics[i]
		ot.Topic = rt.Topic
		ot.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, 0, len(rt.Partitions)) // allocated once, because work has pointers to its elements
		for j := range rt.Partitions {
			rp := &rt.Partitions[j]
			k := request.PartKey{Topic: rt.Topic, Index: rp.Partition}
			if answered[k] {
				continue // a partition that is named twice is answered once
			}
			answered[k] = true
			ot.Partitions = append(ot.Partitions, kmsg.NewListOffsetsResponseTopicPartition())
			op := &ot.Partitions[len(ot.Partitions)-1]
			op.Partition, op.Timestamp, op.Offset, op.LeaderEpoch = rp.Partition, -1, -1, -1
			if asked[k] > 1 {
				op.ErrorCode = kerr.InvalidRequest.Code
				continue
			}
			work = append(work, func() {
				if kerror := b.listOffset(ctx, rc, may, img, rt, rp, req.IsolationLevel, op); kerror != nil {
					if outdated && kerror == kerr.UnknownTopicOrPartition {
						kerror = kerr.NotLeaderForPartition
					}
					b.env.CountRefusal(rc, kerror)
					op.ErrorCode, op.Timestamp, op.Offset, op.LeaderEpoch = kerror.Code, -1, -1, -1
				}
			})
		}
	}
	request.InParallel(b.env.Clock, work, request.ParallelLookups)
	restore(&resp.Topics, refusedOffsets)
	return resp, nil
}

// hasListed says whether an image has all partitions of the request.
func hasListed(img *metadata.Image, req *kmsg.ListOffsetsRequest) bool {
	for i := range req.Topics {
		rt := &req.Topics[i]
		t := img.Topics.At(rt.Topic)
		for j := range rt.Partitions {
			if t == nil || int(rt.Partitions[j].Partition) >= len(t.Partitions) {
				return false
			}
		}
	}
	return true
}

func refusedOffsets(t *kmsg.ListOffsetsRequestTopic) kmsg.ListOffsetsResponseTopic {
	out := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
	for i := range t.Partitions {
		p := kmsg.NewListOffsetsResponseTopicPartition()
		p.Partition, p.Timestamp, p.Offset, p.LeaderEpoch = t.Partitions[i].Partition, -1, -1, -1
		p.ErrorCode = kerr.TopicAuthorizationFailed.Code
		out.Partitions = append(out.Partitions, p)
	}
	return out
}

func (b *Broker) listOffset(
	ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image,
	rt *kmsg.ListOffsetsRequestTopic, rp *kmsg.ListOffsetsRequestTopicPartition, isolation int8,
	op *kmsg.ListOffsetsResponseTopicPartition,
) *kerr.Error {
	if rp.Timestamp < 0 {
		if since, known := sinceVersion[rp.Timestamp]; !known || rc.Version < since {
			return kerr.UnsupportedVersion
		}
	}
	at, kerror := b.locatePartition(rc, img, rt.Topic, &rt.UnknownTags, rp.Partition)
	if kerror != nil {
		return kerror
	}
	if at.local == nil {
		return b.listOffsetAt(ctx, may, &at, rp, isolation, op)
	}
	offset, ts, epoch, err := at.local.ListOffset(ctx, rp.Timestamp, rp.CurrentLeaderEpoch, isolation == request.ReadCommitted)
	// Confirm the leadership, because an offset from a deleted topic of the same name would make the consumer skip
	// records. For the latest offset, ListOffset has already confirmed it.
	if err == nil && offset > 0 && rp.Timestamp != partition.TimestampLatest && rc.MayReachDeleted() {
		err = at.local.Confirm(ctx)
	}
	if err != nil {
		return request.FetchError(err)
	}
	op.Offset, op.Timestamp, op.LeaderEpoch = offset, ts, epoch
	return nil
}

// listOffsetAt asks the node that leads the partition, in proxy mode.
func (b *Broker) listOffsetAt(
	ctx context.Context, may access.Permit, at *partitionTarget, rp *kmsg.ListOffsetsRequestTopicPartition, isolation int8,
	op *kmsg.ListOffsetsResponseTopicPartition,
) *kerr.Error {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(11)
	req.TimeoutMillis, req.IsolationLevel = int32(b.env.RequestTimeout/time.Millisecond), isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: at.topic.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{*rp}}}
	bind(&req.Topics[0].UnknownTags, at.topic)
	got, err := askLeader(b, ctx, may, at.node, req, func(r kmsg.Response) (parts []kmsg.ListOffsetsResponseTopicPartition) {
		for _, t := range r.(*kmsg.ListOffsetsResponse).Topics {
			parts = append(parts, t.Partitions...)
		}
		return parts
	})
	if err != nil {
		return request.ErrorOf(err)
	}
	if got.ErrorCode == kerr.UnknownTopicOrPartition.Code { // that node may be behind this one
		return kerr.NotLeaderForPartition
	}
	op.Offset, op.Timestamp, op.LeaderEpoch = got.Offset, got.Timestamp, got.LeaderEpoch
	return kerr.TypedErrorForCode(got.ErrorCode)
}
