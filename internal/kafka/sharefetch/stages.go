package sharefetch

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// StartFetch is the first stage of a ShareFetch, which waits for nothing. It returns the second stage.
// A client's answer is a request.HeldResponse.
func (e *Engine) StartFetch(rc *request.Context, req *kmsg.ShareFetchRequest) func(context.Context) (kmsg.Response, error) {
	op := newShareRequest(e, rc, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	op.readSessionTag(&req.UnknownTags)
	op.fetch = req
	op.renews = req.IsRenewAck
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			nameSharePart(op, t.TopicID, p.Partition, p.AcknowledgementBatches)
		}
	}
	err := op.begin()
	return func(ctx context.Context) (kmsg.Response, error) {
		t := &shareTake{shareRequest: op, memory: rc.LeaseRecords(e.cfg.Memory)}
		switch err {
		case nil:
			op.finishAcks(ctx)
			t.run(ctx)
		case kerr.ShareSessionLimitReached: // Delay the error, or the client would retry at once.
			e.env.Waits.Queue(waits.ShareSessions).Reject()
			over, stop := clock.After(e.env.Clock, op.maxWait())
			defer stop()
			clock.Select(e.env.Clock, over, e.sessions.freed, e.env.Draining, ctx.Done())
		}
		op.salvageAcks(ctx, err)
		resp := &heldResponse{ShareFetchResponse: op.answer(err), memory: t.memory}
		for _, p := range op.parts {
			p.records = nil // The connection keeps op until the response has been sent.
		}

		if rc.FromPeer {
			t.putNeeded(&resp.UnknownTags)
			resp.Release() // The broker counts the encoded answer.
			return resp.ShareFetchResponse, nil
		}
		return resp, nil
	}
}

// StartAcknowledge is the first stage of a ShareAcknowledge, which waits for nothing. It returns the
// second stage.
func (e *Engine) StartAcknowledge(rc *request.Context, req *kmsg.ShareAcknowledgeRequest) func(context.Context) (kmsg.Response, error) {
	op := newShareRequest(e, rc, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	op.readSessionTag(&req.UnknownTags)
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
		op.salvageAcks(ctx, err)
		all := op.answer(err)
		resp := &kmsg.ShareAcknowledgeResponse{
			ErrorCode: all.ErrorCode, ErrorMessage: all.ErrorMessage,
			AcquisitionLockTimeoutMillis: all.AcquisitionLockTimeoutMillis,
		}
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
	}
}

// heldResponse is a response whose records count against a limit until it has been sent.
type heldResponse struct {
	*kmsg.ShareFetchResponse
	memory *capacity.Lease
}

// AppendParts implements request.HeldResponse. It copies all records, and drops the originals.
func (r *heldResponse) AppendParts(dst []byte) (encoded []byte, parts []payload.Part) {
	encoded = r.AppendTo(dst)
	r.Topics = nil
	return encoded, nil
}

// Release implements request.HeldResponse.
func (r *heldResponse) Release() { r.memory.Release() }
