package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// AlterShareGroupOffsets (key 91), 0. KIP-932.
//
// It resets an empty share group to the given offsets, which discards the acknowledgements and delivery
// counts in these partitions. A group that does not exist is created.
func init() {
	serve(api{
		key: 91, min: 0, max: 0, handle: handleAlterShareGroupOffsets,
		access:    []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Logs(audit.OffsetsSet),
		forwarded: true,
	})
}

func handleAlterShareGroupOffsets(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterShareGroupOffsetsRequest)
	if rc.Abandoned() {
		return nil, errAbandoned
	}
	_, restore := withhold[kmsg.AlterShareGroupOffsetsRequestTopic, kmsg.AlterShareGroupOffsetsResponseTopic](b, rc, auth.Read, &req.Topics,
		func(t *kmsg.AlterShareGroupOffsetsRequestTopic) (string, bool) { return t.Topic, true })

	log := b.changesOf(rc, "group", req.GroupID)
	defer log.end()
	if b.guard.Sees(rc.Subject, auth.Read, auth.Group, req.GroupID) {
		log.announceList("topics", namesOf(req.Topics, func(t kmsg.AlterShareGroupOffsetsRequestTopic) string { return t.Topic }))
	}

	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	proxied, forwarded, err := b.router.routeShareCreation(ctx, rc, req.GroupID, req)
	if forwarded {
		resp = proxied.(*kmsg.AlterShareGroupOffsetsResponse)
	} else if err == nil {
		resp.Topics, err = b.alterStarts(ctx, rc, req)
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
	}

	shareResetResults(req, resp).each(func(topic string, err error, offsets []audit.Offset) {
		e := audit.Entry{Event: audit.OffsetsSet, Fields: []any{"group", req.GroupID, "topic", topic}, Offsets: offsets}
		log.record(err, e)
	})

	if resp.ErrorCode == 0 {
		restore(&resp.Topics, func(t *kmsg.AlterShareGroupOffsetsRequestTopic) kmsg.AlterShareGroupOffsetsResponseTopic {
			return notAltered(t, kerr.TopicAuthorizationFailed)
		})
	}
	return resp, nil
}

// shareResetResults pairs the offsets of a request with their results. The response is in the order of the request,
// unless the whole request has failed.
func shareResetResults(req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse) partitionResults {
	results := partitionResults{}
	for i, t := range req.Topics {
		for j, p := range t.Partitions {
			code := resp.ErrorCode
			if code == 0 && i < len(resp.Topics) && j < len(resp.Topics[i].Partitions) {
				code = resp.Topics[i].Partitions[j].ErrorCode
			}
			results.add(t.Topic, code, audit.Offset{Partition: p.Partition, New: p.StartOffset})
		}
	}
	return results
}

func notAltered(t *kmsg.AlterShareGroupOffsetsRequestTopic, k *kerr.Error) kmsg.AlterShareGroupOffsetsResponseTopic {
	out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
			Partition: p.Partition, ErrorCode: k.Code, ErrorMessage: &k.Description,
		})
	}
	return out
}

func (b *Broker) alterStarts(
	ctx context.Context, rc *request.Context, req *kmsg.AlterShareGroupOffsetsRequest,
) (topics []kmsg.AlterShareGroupOffsetsResponseTopic, _ error) {
	img := b.env.Cluster.Image()
	var changes []group.ShareChange
	places := map[consumer.Partition]int{} // indexes into changes; a partition's last mention wins
	into := map[*kmsg.AlterShareGroupOffsetsResponseTopicPartition]int{}
	for _, asked := range req.Topics {
		out := notAltered(&asked, kerr.UnknownTopicOrPartition)
		if t := img.Topics.At(asked.Topic); t != nil {
			out.TopicID = t.ID
			for i, p := range asked.Partitions {
				if _, k := request.FindPartition(t, p.Partition); k == nil {
					key := consumer.Partition{Topic: t.ID, Index: p.Partition}
					if _, known := places[key]; !known {
						places[key] = len(changes)
						changes = append(changes, group.ShareChange{Partition: key, Kind: share.Reset})
					}
					changes[places[key]].Start, into[&out.Partitions[i]] = p.StartOffset, places[key]
				}
			}
		}
		topics = append(topics, out)
	}
	each, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func([]error, error)) {
		b.coordinators.groups.AlterShareOffsets(req.GroupID, changes, done)
	})
	if err != nil {
		return nil, err
	}
	for p, i := range into {
		p.ErrorCode, p.ErrorMessage = b.env.Refusal(rc, each[i])
	}
	return topics, nil
}
