package broker

import (
	"context"
	"slices"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DeleteTopics (key 20), 1–6. KIP-4.
//
// v1  throttle time
// v4  flexible
// v5  error messages
// v6  topics by name or by id (KIP-516)
//
// The answer comes when every live node knows that the topics are gone, so that the client can use
// their names again on any node, or when most of the client's timeout is over.

func init() {
	serve(api{
		key: 20, min: 1, max: 6, handle: handleDeleteTopics,
		access: []need{{auth.Delete, auth.Topic}},
		audit:  audit.Logs(audit.TopicsDeleted),
	})
}

func handleDeleteTopics(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DeleteTopicsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	defer cancel()

	topics := req.Topics
	if rc.Version < 6 {
		topics = make([]kmsg.DeleteTopicsRequestTopic, len(req.TopicNames))
		for i := range req.TopicNames {
			topics[i].Topic = &req.TopicNames[i]
		}
	}
	img, errUnknownID := b.imageWithIDs(ctx, topics)
	disabled := b.deletionDisabled(img)
	// From v5 on, a client that has exhausted its partition mutation quota gets an error (KIP-599).
	exceeded := mayMutate(rc, 5)
	dup := findDuplicates(topics, img)
	var ask []controller.TopicKey
	var at []int // the index in resp.Topics of each topic in ask
	answered := map[topicKey]bool{}
	for i := range topics {
		t := &topics[i]
		k := keyOfTopic(t.Topic, t.TopicID)
		if dup[i] && answered[k] {
			continue // a topic that is named twice is refused once
		}
		answered[k] = true
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		err := checkDelete(t, dup[i], disabled, rc.Version)
		name, known := deletedName(img, t)
		if err == nil && !known {
			err = errUnknownID
		}
		if err == nil && !b.guard.May(rc.Subject, auth.Delete, auth.Topic, name) {
			err = errTopicAccess
			if b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name) {
				out.Topic = &name
				if img.Topics.At(name) == nil { // As in Kafka, a client that may describe the topic learns this first.
					err = kerr.UnknownTopicOrPartition
				}
			}
		}
		if err == nil && metadata.IsInternal(name) {
			err = errDeletesInternal
		}
		if err == nil {
			err = exceeded
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		} else {
			key := controller.TopicKey{ID: t.TopicID}
			if t.Topic != nil {
				key.Name = *t.Topic
			}
			ask, at = append(ask, key), append(at, len(resp.Topics))
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	defer log.end()
	asked := namesOf(ask, func(k controller.TopicKey) string {
		return loggedTopic(img, k.ID != uuid.Nil(), k.Name, k.ID)
	})
	log.announceList("topics", asked)

	results := b.env.Controller.DeleteTopics(ctx, ask)
	var index uint64
	var deleted []string
	for i, slot := range at {
		out := &resp.Topics[slot]
		res, err := request.ResultAt(results, i)
		if err != nil {
			log.failure(err, "topics", asked[i])
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
			continue
		}
		if t := img.TopicsByID.At(res.ID); t != nil {
			rc.Quota.Spend(quota.MutationRate, float64(len(t.Partitions)))
		}
		index = max(index, res.Index)
		if out.Topic == nil && res.Name != "" {
			out.Topic = &res.Name
		}
		out.TopicID = res.ID
		deleted = append(deleted, res.Name)
	}
	b.changedTopics(rc, audit.TopicsDeleted, deleted)
	if index > 0 && req.TimeoutMillis > 0 {
		b.propagation.awaitImages(ctx, index)
	}
	return resp, nil
}

// deletedName returns the name of a topic that is to be deleted. known is false for an id that no
// topic has.
func deletedName(img *metadata.Image, t *kmsg.DeleteTopicsRequestTopic) (name string, known bool) {
	if t.Topic != nil {
		return *t.Topic, true
	}
	return nameOf(img, true, "", t.TopicID)
}

// imageWithIDs returns an image for a request, and the error for an id that the image lacks. Such
// an id must not reach the controller, because the checks of a deletion need the topic's name. This
// node's image may be too old for the id, so imageWithIDs reads the latest one then.
func (b *Broker) imageWithIDs(ctx context.Context, topics []kmsg.DeleteTopicsRequestTopic) (img *metadata.Image, unknown error) {
	img = b.env.Cluster.Image()
	lacks := func(t kmsg.DeleteTopicsRequestTopic) bool {
		return t.Topic == nil && t.TopicID != uuid.Nil() && img.TopicsByID.At(t.TopicID) == nil
	}
	if slices.ContainsFunc(topics, lacks) {
		latest, err := b.env.Controller.Read(ctx)
		if err != nil {
			return img, err
		}
		img = latest
	}
	return img, request.Coded(kerr.UnknownTopicID, "there is no topic with this id")
}

// checkDelete refuses requests that are invalid regardless of which topics exist.
func checkDelete(t *kmsg.DeleteTopicsRequestTopic, duplicate, disabled bool, version int16) error {
	byID := t.TopicID != [16]byte{}
	switch {
	case t.Topic != nil && byID:
		return request.Coded(kerr.InvalidRequest, "You may not specify both topic name and topic id.")
	case t.Topic == nil && !byID:
		return request.Coded(kerr.InvalidRequest, "Neither topic name nor id were specified.")
	case duplicate && byID:
		return request.Coded(kerr.InvalidRequest, "Duplicate topic id.")
	case duplicate:
		return request.Coded(kerr.InvalidRequest, "Duplicate topic name.")
	case disabled && version < 3:
		return request.Coded(kerr.InvalidRequest, "Topic deletion is disabled.")
	case disabled:
		return errDeletionDisabled
	case t.Topic != nil && *t.Topic == metadata.MetadataTopic:
		return request.Coded(kerr.UnknownTopicOrPartition, "")
	}
	return nil
}

// findDuplicates marks the topics that a request names more than once. One mention may be by name
// and another by id.
func findDuplicates(topics []kmsg.DeleteTopicsRequestTopic, img *metadata.Image) []bool {
	type key struct {
		name string
		id   uuid.UUID
	}
	keys := make([]key, len(topics))
	count := make(map[key]int, len(topics))
	for i, t := range topics {
		k := key{id: t.TopicID}
		if t.Topic != nil && k.id == uuid.Nil() {
			k.name = *t.Topic
			if known := img.Topics.At(k.name); known != nil {
				k = key{id: known.ID}
			}
		}
		keys[i] = k
		count[k]++
	}
	out := make([]bool, len(topics))
	for i, k := range keys {
		out[i] = count[k] > 1 && k != key{}
	}
	return out
}
