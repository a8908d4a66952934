package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// ShareFetch (key 78), 1–2. KIP-932.
//
// v2  a strict limit of records (KIP-1206), and renewal of locks (KIP-1222)
//
// A member of a share group acknowledges records, and gets further ones locked for it. The session
// and the acks take effect in the first stage, which also ends the session's long poll. A request
// with acks does not wait for records, because the client's callbacks wait for its answer.
// BatchSize has no effect.
func init() {
	serve(api{
		key: 78, min: 1, max: 2, start: startShareFetch, handle: bothStages(startShareFetch),
		access:  []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		request: wire.Parse("s s 4 4 4 4 4 4 2+ 1 2+ 1 [ u [ 4 [ 8 8 B ] ] ] [ u ( 4 ) ]"),
		answer:  wire.Parse("4 2 s 4 [ u [ 4 2 s 2 s & { 4 4 } B [ 8 8 2 ] ] ] [ 4 s 4 s ]"),
	})
}

func startShareFetch(b *Broker, _ context.Context, rc *RequestContext, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	req := r.(*kmsg.ShareFetchRequest)
	op := newShareRequest(b, rc, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	op.fetch, op.renews = req, req.IsRenewAck
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			nameSharePart(op, t.TopicID, p.Partition, p.AcknowledgementBatches)
		}
	}
	err := op.begin()
	return func(ctx context.Context) (kmsg.Response, error) {
		t := &shareTake{shareRequest: op}
		switch err {
		case nil:
			op.finishAcks(ctx)
			t.run(ctx)
		case kerr.ShareSessionLimitReached: // The client would ask again at once.
			over, stop := clock.After(b.cfg.Clock, op.maxWait())
			defer stop()
			clock.Select(b.cfg.Clock, over, b.draining.ch, ctx.Done())
		}
		held := t.held
		resp := &heldResponse{op.answer(err), func() { b.fetchHeld.Release(held) }}
		if rc.FromPeer {
			resp.free() // HandleCall counts the encoded answer.
			return resp.ShareFetchResponse, nil
		}
		return resp, nil
	}, nil
}

// heldResponse is a response whose records count against a limit until it has been sent.
type heldResponse struct {
	*kmsg.ShareFetchResponse
	free func()
}
