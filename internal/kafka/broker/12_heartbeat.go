package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Heartbeat (key 12), 0–4.
//
// v1  throttle time
// v3  static members (KIP-345)
// v4  flexible
//
// While a coordinator loads its groups it accepts every heartbeat.

func init() {
	serve(api{
		key: 12, min: 0, max: 4, handle: handleHeartbeat, quick: answeredHere,
		access:    []need{{auth.Read, auth.Group}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func handleHeartbeat(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.HeartbeatRequest)
	answer, forwarded, err := b.router.routeMember(ctx, rc, req.Group, b.env.RequestTimeout, req)
	if forwarded {
		return answer, nil
	}

	if err == nil {
		beat := group.HeartbeatRequest{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: req.InstanceID}
		_, err = request.WaitUnmetered(b.env, ctx, rc, func(done func(struct{}, error)) {
			b.coordinators.groups.Heartbeat(beat, func(err error) { done(struct{}{}, err) })
		})
	}
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.ErrorCode, _ = b.env.Refusal(rc, err)
	return resp, nil
}
