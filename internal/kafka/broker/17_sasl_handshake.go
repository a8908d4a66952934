package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// SaslHandshake (key 17), 0–1. KIP-43, KIP-152.
//
// v0  the tokens follow as bare frames
// v1  the tokens follow in SaslAuthenticate
//
// The initial authentication is in login.go. This file handles re-authentication (KIP-368). Where that
// is not possible, the response is ILLEGAL_SASL_STATE (34).

func init() {
	serve(api{
		key: 17, min: 0, max: 1, start: startSASLHandshake,
		access: free,
		audit:  audit.Authenticating,
	})
}

func startSASLHandshake(c *conn, ctx context.Context, rc *request.Context, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	req := r.(*kmsg.SASLHandshakeRequest)
	resp, ok := rc.Session.HandshakeAgain(ctx, req)
	if !ok {
		resp = req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		resp.ErrorCode, _ = c.broker.env.Refusal(rc, kerr.IllegalSaslState)
	}
	return func(context.Context) (kmsg.Response, error) { return resp, nil }, nil
}
