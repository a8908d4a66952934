package broker

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file answers the requests that other nodes forward for their clients (request.Env.AskPeer).

// HandleCall answers another node's call.
func (b *Broker) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	// The other node has canceled the call. Its client may have continued through another node, and the
	// stale request would undo newer ones.
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	switch method {
	case rpc.MethodRequest, rpc.MethodRequestAs, rpc.MethodRequestFor, rpc.MethodRequestGroups:
		return b.handleForwarded(ctx, from, method, body)
	case rpc.MethodConsole, rpc.MethodConsoleGroups:
		answer, err := b.handleConsole(ctx, method, body)
		return holdUntilSent(ctx, b.env.Answers, answer), err
	case rpc.MethodReadable:
		return b.fetches.AnswerReadable(ctx, body)
	case rpc.MethodLeaderEnds:
		return proxy.AnswerLeaderEnds(body, b.fetches.LeaderEnd)
	case rpc.MethodJoin:
		return b.joiner.handleJoin(ctx, body)
	case rpc.MethodShares:
		return proxy.AnswerShares(body, func(c *proxy.ShareCall) []proxy.ShareResult { return b.shares.AnswerCall(ctx, c) })
	case rpc.MethodEnd:
		return b.markers.handleEnd(ctx, body)
	default:
		return nil, fmt.Errorf("broker: no call method %#x", method)
	}
}

// handleForwarded answers a Kafka request that the node from has forwarded.
func (b *Broker) handleForwarded(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	asked, err := proxy.DecodeAsked(method, body)
	if err != nil {
		return nil, err
	}
	a := lookupAPI(asked.Key, asked.Version)
	if a == nil || !a.forwarded {
		return nil, fmt.Errorf("broker: node %d asked API %d, version %d", from, asked.Key, asked.Version)
	}
	req, err := a.decodeForwarded(asked.Version, asked.Body)
	if err != nil {
		return nil, err
	}

	rc := &request.Context{Key: asked.Key, Version: asked.Version, Received: b.env.Clock.Now(), FromPeer: true, Peer: from}
	if err := identifyClient(ctx, b.guard, rc, asked.Client); err != nil {
		return nil, err
	}
	defer b.env.ReleaseAbove(rc, 0)

	resp, err := a.handle(b, ctx, rc, req)
	if err != nil {
		return nil, b.refuseCall(ctx, from, err)
	}
	resp.SetVersion(asked.Version)

	// The transport keeps the encoded response, so its buffer can't come from a pool.
	if held, ok := resp.(request.HeldResponse); ok {
		defer held.Release()
		return holdUntilSent(ctx, b.fetchHeld.Pool(capacity.Peer), held.AppendTo(nil)), nil
	}

	answer := resp.AppendTo(nil)
	if len(answer) > transport.MaxBodyBytes {
		return nil, b.refuseCall(ctx, from, request.AnswerTooLarge(rc, int64(len(answer)), transport.MaxBodyBytes))
	}
	return holdUntilSent(ctx, b.env.PeerAnswers, answer), nil
}

// decodeForwarded validates and decodes the body of a forwarded request.
func (a *api) decodeForwarded(version int16, body []byte) (kmsg.Request, error) {
	req := kmsg.RequestForKey(a.key)
	req.SetVersion(version)

	if _, _, err := a.request.Walk(version, req.IsFlexible(), body); err != nil {
		return nil, err
	}
	if err := req.ReadFrom(body); err != nil {
		return nil, err
	}
	return req, nil
}

// identifyClient copies to rc what the forwarding node has said about its client, which may be nil. That node names the
// principal only if this one has a decision to make about it, which needs current metadata.
func identifyClient(ctx context.Context, guard *access.Guard, rc *request.Context, client *proxy.Client) error {
	if client == nil {
		return nil
	}

	rc.ClientID = &client.ID
	rc.ForwardedHost = client.Host
	if client.Principal == "" {
		return nil
	}

	if err := guard.AwaitCurrent(ctx); err != nil {
		return err
	}
	who := auth.Identity{Principal: auth.Principal(client.Principal), Groups: client.Groups}
	rc.Who = access.NewCaller(who, strings.TrimPrefix(client.Host, "/"))
	return nil
}

// refuseCall logs and returns the error of a forwarded request. The client does not get its text:
// the asking node tells it to retry.
func (b *Broker) refuseCall(ctx context.Context, from int32, err error) error {
	if ctx.Err() == nil {
		b.env.WarnRateLimited("a request forwarded by another node failed; the client is told to retry", "node", from, "error", err)
	}
	return err
}

// holdUntilSent counts the memory of a large response to a peer until the transport has sent it, and
// returns the response.
func holdUntilSent(ctx context.Context, memory *capacity.Limit, answer []byte) []byte {
	if n := int64(len(answer)); n >= request.DecodedMin {
		memory.Add(n)
		transport.AfterAnswer(ctx, func() { memory.Release(n) })
	}
	return answer
}

// HandleForward handles a produced batch that another node has forwarded. It does not block; reply is called exactly
// once.
func (b *Broker) HandleForward(from int32, method uint16, body []byte, reply func(body []byte, err error)) {
	b.produce.Receive(from, method, body, reply)
}
