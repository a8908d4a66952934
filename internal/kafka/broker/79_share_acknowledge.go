package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// ShareAcknowledge (key 79), 1–2. KIP-932.
//
// v2  renewal of locks (KIP-1222)
//
// It is a ShareFetch that takes no records and opens no session. The acks of a partition count
// together or not at all, and are answered once they are committed.
func init() {
	serve(api{
		key: 79, min: 1, max: 2, start: startShareAcknowledge, handle: bothStages(startShareAcknowledge),
		access:  []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		request: wire.Parse("s s 4 2+ 1 [ u [ 4 [ 8 8 B ] ] ]"),
		answer:  wire.Parse("4 2 s 2+ 4 [ u [ 4 2 s & { 4 4 } ] ] [ 4 s 4 s ]"),
	})
}

func startShareAcknowledge(b *Broker, _ context.Context, rc *RequestContext, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	req := r.(*kmsg.ShareAcknowledgeRequest)
	op := newShareRequest(b, rc, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	op.renews = req.IsRenewAck
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			nameSharePart(op, t.TopicID, p.Partition, p.AcknowledgementBatches)
		}
	}
	err := op.begin()
	return func(ctx context.Context) (kmsg.Response, error) {
		if err == nil {
			op.finishAcks(ctx)
		}
		all := op.answer(err)
		resp := &kmsg.ShareAcknowledgeResponse{ErrorCode: all.ErrorCode, ErrorMessage: all.ErrorMessage, AcquisitionLockTimeoutMillis: all.AcquisitionLockTimeoutMillis}
		for _, t := range all.Topics {
			out := kmsg.ShareAcknowledgeResponseTopic{TopicID: t.TopicID}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.ShareAcknowledgeResponseTopicPartition{
					Partition: p.Partition, ErrorCode: p.AcknowledgeErrorCode, ErrorMessage: p.AcknowledgeErrorMessage,
					CurrentLeader: kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader(p.CurrentLeader),
				})
			}
			resp.Topics = append(resp.Topics, out)
		}
		for _, n := range all.NodeEndpoints {
			resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(n))
		}
		return resp, nil
	}, nil
}
