package broker

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// CreateDelegationToken (key 38), 1–3; RenewDelegationToken (39) and ExpireDelegationToken (40),
// 1–2; DescribeDelegationToken (41), 1–3. KIP-48, KIP-373.
//
// v2  flexible
// v3  an owner other than the client
//
// Delegation tokens are not supported. The server answers like a Kafka cluster without delegation.token.secret.key:
// DISABLED (61), or REQUEST_NOT_ALLOWED (64) to clients that have not authenticated. The APIs exist because some
// consoles guess the cluster's version from its list of APIs. Without these four they would assume that the cluster is
// older than Kafka 1.1. The APIs require no ACL (free), and never block (quick).

func init() {
	tokens := func(key, max int16, refuse func(kmsg.Request, auth.Principal, int16) kmsg.Response) {
		serve(api{
			key: key, min: 1, max: max, access: free,
			audit: audit.Exempt("it is always rejected"),
			quick: func(*request.Context, kmsg.Request) bool { return true },
			handle: func(b *Broker, _ context.Context, rc *request.Context, req kmsg.Request) (kmsg.Response, error) {
				client, reason := auth.Anonymous, kerr.DelegationTokenRequestNotAllowed
				if rc.Who != nil && rc.Who.Principal != auth.Anonymous {
					client, reason = rc.Who.Principal, kerr.DelegationTokenAuthDisabled
				}
				code, _ := b.env.Refusal(rc, reason)
				return refuse(req, client, code), nil
			},
		})
	}
	tokens(38, 3, func(r kmsg.Request, client auth.Principal, code int16) kmsg.Response {
		req := r.(*kmsg.CreateDelegationTokenRequest)
		resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
		resp.ErrorCode, resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp, resp.HMAC = code, -1, -1, -1, []byte{}
		resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(string(client), ":")
		resp.PrincipalType, resp.PrincipalName = resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName
		if owner := req.OwnerPrincipalName; owner != nil && *owner != "" && req.OwnerPrincipalType != nil {
			resp.PrincipalType, resp.PrincipalName = *req.OwnerPrincipalType, *owner
		}
		return resp
	})
	tokens(39, 2, func(r kmsg.Request, _ auth.Principal, code int16) kmsg.Response {
		resp := r.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
		resp.ErrorCode, resp.ExpiryTimestamp = code, -1
		return resp
	})
	tokens(40, 2, func(r kmsg.Request, _ auth.Principal, code int16) kmsg.Response {
		resp := r.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
		resp.ErrorCode, resp.ExpiryTimestamp = code, -1
		return resp
	})
	tokens(41, 3, func(r kmsg.Request, _ auth.Principal, code int16) kmsg.Response {
		resp := r.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
		resp.ErrorCode, resp.TokenDetails = code, []kmsg.DescribeDelegationTokenResponseTokenDetail{}
		return resp
	})
}
