package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DeleteShareGroupOffsets (key 92), 0. KIP-932.
//
// It deletes an empty share group's offsets for some topics. The group's next subscription to such a topic begins where
// share.auto.offset.reset says.
func init() {
	serve(api{
		key: 92, min: 0, max: 0, handle: handleDeleteShareGroupOffsets,
		access:    []need{{auth.Delete, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Logs(audit.OffsetsDeleted),
		forwarded: true,
	})
}

func handleDeleteShareGroupOffsets(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DeleteShareGroupOffsetsRequest)
	_, restore := withhold[kmsg.DeleteShareGroupOffsetsRequestTopic, kmsg.DeleteShareGroupOffsetsResponseTopic](b, rc, auth.Read, &req.Topics,
		func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) (string, bool) { return t.Topic, true })

	log := b.changesOf(rc, "group", req.GroupID)
	defer log.end()
	if b.guard.Sees(rc.Subject, auth.Delete, auth.Group, req.GroupID) {
		log.announceList("topics", namesOf(req.Topics, func(t kmsg.DeleteShareGroupOffsetsRequestTopic) string { return t.Topic }))
	}

	resp, err := b.deleteStarts(ctx, rc, req)
	if err != nil {
		resp = kmsg.NewPtrDeleteShareGroupOffsetsResponse()
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
	}

	results := partitionResults{}  // It has a repeated topic only once.
	for i, t := range req.Topics { // The response is in the order of the request, unless the whole request has failed.
		code := resp.ErrorCode
		if code == 0 && i < len(resp.Topics) {
			code = resp.Topics[i].ErrorCode
		}
		results.add(t.Topic, code, audit.Offset{})
	}
	results.each(func(topic string, err error, _ []audit.Offset) {
		log.result(err, audit.OffsetsDeleted, "group", req.GroupID, "topic", topic)
	})

	if k := kerr.TopicAuthorizationFailed; resp.ErrorCode == 0 {
		restore(&resp.Topics, func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) kmsg.DeleteShareGroupOffsetsResponseTopic {
			return kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: k.Code, ErrorMessage: &k.Description}
		})
	}
	return resp, nil
}

func (b *Broker) deleteStarts(
	ctx context.Context, rc *request.Context, req *kmsg.DeleteShareGroupOffsetsRequest,
) (*kmsg.DeleteShareGroupOffsetsResponse, error) {
	may := b.guard.Permit(rc.Subject, auth.Delete, auth.Group, req.GroupID)
	if !may.Given() {
		return nil, kerr.GroupAuthorizationFailed
	}
	proxied, forwarded, err := b.router.routeGroup(ctx, rc, may, req.GroupID, b.env.RequestTimeout, req)
	if err != nil {
		return nil, err
	}
	if forwarded {
		return proxied.(*kmsg.DeleteShareGroupOffsetsResponse), nil
	}

	names, ids := map[string]bool{}, map[string][16]byte{}
	for _, t := range req.Topics {
		names[t.Topic] = true
	}
	deleted, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func([]share.Topic, error)) {
		b.coordinators.groups.DeleteShareOffsets(req.GroupID, names, done)
	})
	if err != nil {
		return nil, err
	}
	for _, t := range deleted {
		ids[t.Name] = t.ID
	}
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	for _, t := range req.Topics {
		id, ok := ids[t.Topic]
		out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, TopicID: id}
		if !ok {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, noStartsToDelete(b.env.Cluster.Image(), t.Topic))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// noStartsToDelete returns the error for a topic in which a share group has no offsets. Kafka's tool prints the message.
func noStartsToDelete(img *metadata.Image, topic string) error {
	if img.Topics.At(topic) == nil {
		return request.Coded(kerr.UnknownTopicOrPartition, kerr.UnknownTopicOrPartition.Description)
	}
	return request.Coded(kerr.UnknownTopicOrPartition, "There is no offset information to delete.")
}
