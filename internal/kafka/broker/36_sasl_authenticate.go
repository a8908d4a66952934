package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// SaslAuthenticate (key 36), 0–2. KIP-152.
//
// v1  session lifetime, after which the client must re-authenticate (KIP-368)
// v2  flexible
//
// See SaslHandshake.

func init() {
	serve(api{
		key: 36, min: 0, max: 2, start: startSASLAuthenticate,
		access: free,
		audit:  audit.Authenticating,
	})
}

func startSASLAuthenticate(c *conn, ctx context.Context, rc *request.Context, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	req := r.(*kmsg.SASLAuthenticateRequest)
	resp, ok := rc.Session.AuthenticateAgain(ctx, req)
	if !ok {
		resp = req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		resp.SASLAuthBytes = []byte{}
		resp.ErrorCode, _ = c.broker.env.Refusal(rc, kerr.IllegalSaslState)
		resp.ErrorMessage = kmsg.StringPtr("SaslAuthenticate request received after successful authentication")
	}
	return func(context.Context) (kmsg.Response, error) { return resp, nil }, nil
}
