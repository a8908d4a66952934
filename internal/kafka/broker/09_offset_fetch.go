package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// OffsetFetch (key 9), 1–10.
//
// v2  null topics mean all; an error for the whole request
// v3  throttle time
// v5  leader epochs (KIP-320)
// v6  flexible
// v7  only stable offsets, not those that a transaction may replace soon (KIP-447)
// v8  many groups (KIP-709)
// v9  member id and epoch, which groups of the consumer protocol check (KIP-848)
// v10 topic ids (KIP-848)
//
// A quorum first confirms that the coordinator still leads its partition. So a client never gets an
// older offset than before.

func init() {
	serve(api{
		key: 9, min: 1, max: 10, handle: handleOffsetFetch,
		access:    []need{{auth.Describe, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleOffsetFetch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.OffsetFetchRequest)
	resp := kmsg.NewPtrOffsetFetchResponse()
	if err := b.env.ReserveAnswer(ctx, rc, b.allOffsetBytes(rc, req)); err != nil {
		return nil, err
	}
	groups := req.Groups
	if rc.Version < 8 {
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = req.Group
		if req.Topics != nil {
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		}
		for _, t := range req.Topics {
			g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		groups = []kmsg.OffsetFetchRequestGroup{g}
	}
	answers := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	err := request.Collect(b.env, ctx, rc, answers, func(i int, out *kmsg.OffsetFetchResponseGroup) int64 {
		b.fetchOffsets(ctx, rc, &groups[i], req.RequireStable, out)
		return offsetBytes(&groups[i], out)
	})
	switch {
	case err != nil:
		return nil, err
	case rc.Version < 8:
		oldOffsets(rc, &groups[0], &answers[0], resp)
	default:
		resp.Groups = answers
	}
	return resp, nil
}

// allOffsetBytes estimates the memory of all offsets of the groups that are asked for without
// topics, if this node coordinates them.
func (b *Broker) allOffsetBytes(rc *request.Context, req *kmsg.OffsetFetchRequest) (n int64) {
	if b.coordinators.groups == nil {
		return 0
	}
	if rc.Version < 8 {
		if req.Topics == nil {
			n = b.coordinators.groups.OffsetBytes(req.Group)
		}
		return n
	}
	for i := range req.Groups {
		if g := &req.Groups[i]; g.Topics == nil {
			n += b.coordinators.groups.OffsetBytes(g.Group)
		}
	}
	return n
}

// fetchedOffsetBytes is the memory of an offset in an answer, without its metadata.
const fetchedOffsetBytes = 64

// offsetBytes returns the size of a group's answer. If the request names partitions, only their metadata counts. The
// rest of such an answer is about as large as the request, whose memory is already reserved.
func offsetBytes(rg *kmsg.OffsetFetchRequestGroup, out *kmsg.OffsetFetchResponseGroup) (n int64) {
	for i := range out.Topics {
		if t := &out.Topics[i]; rg.Topics == nil {
			n += int64(len(t.Topic) + fetchedOffsetBytes*len(t.Partitions))
		}
		for j := range out.Topics[i].Partitions {
			if m := out.Topics[i].Partitions[j].Metadata; m != nil {
				n += int64(len(*m))
			}
		}
	}
	return n
}

// oldOffsets converts the answer of one group to the form before v8. v1 has errors of partitions
// only.
func oldOffsets(rc *request.Context, g *kmsg.OffsetFetchRequestGroup, in *kmsg.OffsetFetchResponseGroup, resp *kmsg.OffsetFetchResponse) {
	resp.ErrorCode = in.ErrorCode
	resp.Topics = []kmsg.OffsetFetchResponseTopic{}
	if in.ErrorCode != 0 && rc.Version < 2 {
		for _, t := range g.Topics {
			in.Topics = append(in.Topics, failedOffsets(t, in.ErrorCode))
		}
	}
	for _, t := range in.Topics {
		ot := kmsg.NewOffsetFetchResponseTopic()
		ot.Topic = t.Topic
		ot.Partitions = []kmsg.OffsetFetchResponseTopicPartition{}
		for _, p := range t.Partitions {
			op := kmsg.NewOffsetFetchResponseTopicPartition()
			op.Partition, op.Offset, op.LeaderEpoch, op.Metadata, op.ErrorCode = p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode
			ot.Partitions = append(ot.Partitions, op)
		}
		resp.Topics = append(resp.Topics, ot)
	}
}

// failedOffsets returns an answer with an error for every partition of a topic.
func failedOffsets(t kmsg.OffsetFetchRequestGroupTopic, code int16) kmsg.OffsetFetchResponseGroupTopic {
	out := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{}}
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
			Partition: p, Offset: -1, LeaderEpoch: -1, Metadata: kmsg.StringPtr(""), ErrorCode: code,
		})
	}
	return out
}

// fetchOffsets answers for one group.
func (b *Broker) fetchOffsets(ctx context.Context, rc *request.Context, rg *kmsg.OffsetFetchRequestGroup, stable bool, out *kmsg.OffsetFetchResponseGroup) {
	out.Default()
	out.Group, out.Topics = rg.Group, []kmsg.OffsetFetchResponseGroupTopic{}
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.Group, rg.Group)
	if !may.Given() {
		out.ErrorCode, _ = b.env.Refusal(rc, kerr.GroupAuthorizationFailed)
		return
	}
	switch {
	case rc.Policy == nil:
	case rg.Topics == nil:
		defer b.hideOffsets(ctx, rc, out)
	default:
		img, err := imageNaming(b, ctx, rc, rg.Topics, func(t kmsg.OffsetFetchRequestGroupTopic) [16]byte { return t.TopicID })
		if err != nil {
			out.ErrorCode, _ = b.env.Refusal(rc, err)
			return
		}
		defer b.withholdOffsets(rc, img, rg, out)()
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.SetVersion(max(rc.Version, 8)) // so that the answer has one form for all
	req.Groups, req.RequireStable = []kmsg.OffsetFetchRequestGroup{*rg}, stable
	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, rg.Group, req, func(r kmsg.Response) []kmsg.OffsetFetchResponseGroup {
		return r.(*kmsg.OffsetFetchResponse).Groups
	})
	if forwarded {
		*out = *answer
		return
	}

	img := b.env.Cluster.Image()
	if err == nil {
		img, err = b.env.PresentImage(ctx)
	}
	byID := rc.Version >= 10
	var ask []record.TopicPartition
	names := make([]string, len(rg.Topics)) // "" for an unknown topic id
	for i, t := range rg.Topics {
		names[i] = t.Topic
		if byID {
			known, kerror := request.FindTopic(img, true, "", t.TopicID)
			if kerror != nil {
				names[i] = ""
				continue
			}
			names[i] = known.Name
		}
		for _, p := range t.Partitions {
			ask = append(ask, record.TopicPartition{Topic: names[i], Partition: p})
		}
	}
	var got []group.FetchedOffset
	if err == nil {
		got, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func([]group.FetchedOffset, error)) {
			b.coordinators.groups.Fetch(group.FetchRequest{Group: rg.Group, Member: rg.MemberID, Epoch: rg.MemberEpoch,
				Partitions: ask, All: rg.Topics == nil, RequireStable: stable}, done)
		})
	}
	if err != nil {
		out.ErrorCode, _ = b.env.Refusal(rc, err)
		return
	}
	if adminapi.Has(&rg.UnknownTags, adminapi.TimeLagsTag) {
		defer b.putTimeLags(img, byID, out)
	}
	if rg.Topics == nil {
		out.Topics = allOffsets(img, byID, got)
		return
	}
	var unknown []kmsg.OffsetFetchResponseGroupTopic // As in Kafka, these come last.
	for i, t := range rg.Topics {
		if byID && names[i] == "" {
			unknown = append(unknown, failedOffsets(t, kerr.UnknownTopicID.Code))
			continue
		}
		ot := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{}}
		for range t.Partitions {
			ot.Partitions = append(ot.Partitions, offsetOf(&got[0]))
			got = got[1:]
		}
		out.Topics = append(out.Topics, ot)
	}
	out.Topics = append(out.Topics, unknown...)
}

// imageNaming returns a metadata image that resolves topic ids to names, which authorization needs. Outside proxy mode
// it waits for fresh metadata in the same way as a coordinator does without ACLs. In proxy mode the coordinator may
// know an id that this node does not, so a topic counts as deleted only if the latest metadata lacks it. Unlike
// ImageWith it does not change rc, because the groups of a request are handled in parallel.
func imageNaming[T any](b *Broker, ctx context.Context, rc *request.Context, topics []T, id func(T) [16]byte) (*metadata.Image, error) {
	img := b.env.Cluster.Image()
	unknown := func(t T) bool { return img.TopicsByID.At(id(t)) == nil }
	if rc.Version < 10 || !slices.ContainsFunc(topics, unknown) {
		return img, nil
	}
	if !rc.Mode.ProxyMode {
		return b.env.PresentImage(ctx)
	}
	if latest, outdated := b.env.LatestImage(ctx); !outdated {
		return latest, nil
	}
	return nil, group.ErrNotAvailable
}

// hideOffsets removes the topics that the client may not describe from a list of all offsets.
func (b *Broker) hideOffsets(ctx context.Context, rc *request.Context, out *kmsg.OffsetFetchResponseGroup) {
	img, err := imageNaming(b, ctx, rc, out.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) [16]byte { return t.TopicID })
	if err != nil {
		out.Topics = []kmsg.OffsetFetchResponseGroupTopic{}
		out.ErrorCode, _ = b.env.Refusal(rc, err)
		return
	}
	out.Topics = slices.DeleteFunc(out.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
		name, known := nameOf(img, rc.Version >= 10, t.Topic, t.TopicID)
		return !known || !b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name)
	})
}

// withholdOffsets removes the topics that the client may not describe from a group's request. restore
// adds errors for them to the response.
func (b *Broker) withholdOffsets(
	rc *request.Context, img *metadata.Image, rg *kmsg.OffsetFetchRequestGroup, out *kmsg.OffsetFetchResponseGroup,
) (restore func()) {
	all := rg.Topics
	_, refuse := withhold[kmsg.OffsetFetchRequestGroupTopic, kmsg.OffsetFetchResponseGroupTopic](b, rc, auth.Describe, &rg.Topics,
		func(t *kmsg.OffsetFetchRequestGroupTopic) (string, bool) {
			return nameOf(img, rc.Version >= 10, t.Topic, t.TopicID)
		})
	return func() {
		if rg.Topics = all; out.ErrorCode == 0 {
			refuse(&out.Topics, func(t *kmsg.OffsetFetchRequestGroupTopic) kmsg.OffsetFetchResponseGroupTopic {
				return failedOffsets(*t, withheldFor(img, rc.Version >= 10, t.Topic, t.TopicID).Code)
			})
		}
	}
}

func offsetOf(o *group.FetchedOffset) kmsg.OffsetFetchResponseGroupTopicPartition {
	return kmsg.OffsetFetchResponseGroupTopicPartition{
		Partition: o.Partition, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: &o.Metadata,
		ErrorCode: request.CodeOf(o.Err),
	}
}

// allOffsets groups the offsets of a group by topic; got is in the order of topics. A version with
// topic ids can't name topics that have been deleted.
func allOffsets(img *metadata.Image, byID bool, got []group.FetchedOffset) []kmsg.OffsetFetchResponseGroupTopic {
	out := []kmsg.OffsetFetchResponseGroupTopic{}
	last := ""
	for i := range got {
		o := &got[i]
		if len(out) == 0 || o.Topic != last {
			t := kmsg.NewOffsetFetchResponseGroupTopic()
			t.Topic = o.Topic
			if byID {
				known := img.Topics.At(o.Topic)
				if known == nil {
					continue
				}
				t.TopicID = known.ID
			}
			out, last = append(out, t), o.Topic
		}
		t := &out[len(out)-1]
		t.Partitions = append(t.Partitions, offsetOf(o))
	}
	return out
}
