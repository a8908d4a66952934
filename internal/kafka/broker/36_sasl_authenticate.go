package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// SaslAuthenticate (key 36), 0–2. KIP-152.
//
// v1  how long the client may go on before it has to log in again (KIP-368)
// v2  flexible
//
// See SaslHandshake.

func init() {
	serve(api{
		key: 36, min: 0, max: 2, start: startSASLAuthenticate,
		access:  free,
		request: wire.Parse("B"),
	})
}

func startSASLAuthenticate(b *Broker, ctx context.Context, rc *RequestContext, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	req := r.(*kmsg.SASLAuthenticateRequest)
	c := rc.conn
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	if c.again == nil {
		resp.SASLAuthBytes = []byte{}
		resp.ErrorCode, _ = b.refusal(rc, kerr.IllegalSaslState)
		resp.ErrorMessage = kmsg.StringPtr("SaslAuthenticate request received after successful authentication")
		return func(context.Context) (kmsg.Response, error) { return resp, nil }, nil
	}
	resp, in, err := c.again.authenticate(ctx, req)
	if err != nil {
		c.logRefusal(ctx, c.again.claimed, err)
	}
	if in || err != nil {
		c.again = nil
	}
	c.refused = err
	return func(context.Context) (kmsg.Response, error) { return resp, nil }, nil
}
