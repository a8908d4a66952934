package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// OffsetCommit (key 8), 2–10.
//
// v2  retention time, until v4 (KIP-211)
// v3  throttle time
// v6  leader epochs (KIP-320)
// v7  static members (KIP-345)
// v8  flexible
// v9  error 69 for an unknown group (KIP-848)
// v10 topic ids (KIP-848)
//
// Partitions that do not exist are refused before the coordinator is asked (UNKNOWN_TOPIC_OR_PARTITION, or
// UNKNOWN_TOPIC_ID for a topic id).

func init() {
	serve(api{
		key: 8, min: 2, max: 10, handle: handleOffsetCommit,
		access:    []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Logs(audit.OffsetsSet),
		forwarded: true,
	})
}

func handleOffsetCommit(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.OffsetCommitRequest)
	may := b.guard.Permit(rc.Subject, auth.Read, auth.Group, req.Group)
	if !may.Given() {
		b.env.CountRefusal(rc, kerr.GroupAuthorizationFailed)
		resp := kmsg.NewPtrOffsetCommitResponse()
		for i := range req.Topics {
			resp.Topics = append(resp.Topics, refusedCommit(&req.Topics[i], kerr.GroupAuthorizationFailed))
		}
		return resp, nil
	}
	img := b.env.Cluster.Image()
	_, restore := withhold[kmsg.OffsetCommitRequestTopic, kmsg.OffsetCommitResponseTopic](b, rc, auth.Read,
		&req.Topics, func(t *kmsg.OffsetCommitRequestTopic) (string, bool) {
			return nameOf(img, rc.Version >= 10, t.Topic, t.TopicID)
		})

	did := commitEffects(req.Generation)
	log := b.announceCommit(rc, did, req.Group)
	resp := b.commitOffsets(ctx, rc, may, img, req, did)
	if did != nil {
		if adminapi.Has(&req.UnknownTags, adminapi.SkipTag) {
			log.skipped(req.Group, resp)
		}
		log.commits(commitResults(img, req, resp), did, "group", req.Group)
	}

	restore(&resp.Topics, func(t *kmsg.OffsetCommitRequestTopic) kmsg.OffsetCommitResponseTopic {
		return refusedCommit(t, withheldFor(img, rc.Version >= 10, t.Topic, t.TopicID))
	})
	return did.attach(rc, resp), nil
}

// commitResults pairs the offsets of a request with their results. The response is in the order of the request.
func commitResults(img *metadata.Image, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) partitionResults {
	results := partitionResults{}
	for i, t := range req.Topics[:min(len(req.Topics), len(resp.Topics))] {
		name := loggedTopic(img, req.Version >= 10, t.Topic, t.TopicID)
		got := resp.Topics[i].Partitions
		for j, p := range t.Partitions[:min(len(t.Partitions), len(got))] {
			results.add(name, got[j].ErrorCode, audit.Offset{Partition: p.Partition, New: p.Offset})
		}
	}
	return results
}

func refusedCommit(t *kmsg.OffsetCommitRequestTopic, k *kerr.Error) kmsg.OffsetCommitResponseTopic {
	out := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: []kmsg.OffsetCommitResponseTopicPartition{}}
	for i := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: t.Partitions[i].Partition, ErrorCode: k.Code})
	}
	return out
}

// commitOffsets commits the offsets that the client may commit. did may be nil.
func (b *Broker) commitOffsets(
	ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image, req *kmsg.OffsetCommitRequest,
	did *effects,
) *kmsg.OffsetCommitResponse {
	answer, forwarded, err := b.router.routeGroup(ctx, rc, may, req.Group, b.env.RequestTimeout, did.asking(req))
	if forwarded {
		return withoutEffects[*kmsg.OffsetCommitResponse](answer)
	}

	if err == nil {
		img, err = b.env.PresentImage(ctx)
	}
	commit := group.CommitRequest{
		Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: req.InstanceID, RetentionMs: -1,
		Version: rc.Version, Replaced: did.replacedFunc(),
	}
	if rc.Version <= 4 {
		commit.RetentionMs = req.RetentionTimeMillis
	}
	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(req.Topics))
	c := &offsetCommit{env: b.env, rc: rc}
	for i := range req.Topics {
		rt, ot := &req.Topics[i], &resp.Topics[i]
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		ot.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(rt.Partitions))
		t, kerror := request.FindTopic(img, rc.Version >= 10, rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &ot.Partitions[j]
			op.Partition = rp.Partition
			p := group.CommitPartition{Partition: rp.Partition, Offset: rp.Offset, LeaderEpoch: -1}
			if rc.Version >= 6 {
				p.LeaderEpoch = rp.LeaderEpoch
			}
			c.add(t, kerror, p, rp.Metadata, &op.ErrorCode)
		}
	}
	if adminapi.Has(&req.UnknownTags, adminapi.SkipTag) {
		b.skip(ctx, c, err, req, resp, did)
		return resp
	}

	commit.Partitions = c.partitions
	c.write(ctx, err, func(done func([]error, error)) { b.coordinators.groups.Commit(commit, done) })
	return resp
}

// offsetCommit collects the offsets that a request commits, each with a pointer to its error code in
// the response.
type offsetCommit struct {
	env        *request.Env
	rc         *request.Context
	partitions []group.CommitPartition
	codes      []*int16
}

// add adds the offset of a partition of t. If the topic (see kerror) or the partition does not exist,
// it sets the error code instead.
func (c *offsetCommit) add(t *metadata.Topic, kerror *kerr.Error, p group.CommitPartition, text *string, code *int16) {
	if kerror == nil {
		_, kerror = request.FindPartition(t, p.Partition)
	}
	if kerror != nil {
		*code, _ = c.env.Refusal(c.rc, kerror)
		return
	}
	if p.Topic, p.TopicID = t.Name, t.ID; text != nil {
		p.Metadata = *text
	}
	c.partitions, c.codes = append(c.partitions, p), append(c.codes, code)
}

// write commits the offsets through the coordinator and sets their error codes. If err is not nil, all
// offsets fail with it instead.
func (c *offsetCommit) write(ctx context.Context, err error, commit func(done func([]error, error))) {
	if len(c.partitions) == 0 {
		return
	}
	var each []error
	if err == nil {
		each, err = request.Wait(c.env, ctx, c.env.RequestTimeout, commit)
	}
	for i, code := range c.codes {
		e := err
		if e == nil {
			e = each[i]
		}
		*code, _ = c.env.Refusal(c.rc, e)
	}
}
