package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// A single endpoint shows the cluster as one broker, but administrative commands need the state of each node. So a client
// may name a node in its ApiVersions request (adminapi.Relay). The connection's later requests take the way of the
// console's (console.go): this node authenticates the client, and the named node authorizes and handles each request.

// The sizes of the fields with which frames begin, in bytes.
const (
	frameSizeBytes     = 4
	correlationIDBytes = 4
)

// relayTarget is the node to which a connection is relayed.
type relayTarget struct {
	enabled bool
	node    int32
}

// relayable reports whether an API is relayed. Authentication belongs to the connection itself. Records are forwarded as
// for any other client, so that this node's quotas and memory limits apply to them.
func relayable(key int16) bool {
	switch kmsg.Key(key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
		return false
	case kmsg.Produce, kmsg.Fetch, kmsg.ShareFetch, kmsg.ShareAcknowledge:
		return false
	}
	return true
}

// requestedRelay returns the target that a client of a single endpoint names in ApiVersions.
func (b *Broker) requestedRelay(mode request.ListenerConfig, req *kmsg.ApiVersionsRequest) relayTarget {
	relay, err := adminapi.Get[adminapi.Relay](&req.UnknownTags, adminapi.RelayTag)
	if err != nil || !mode.ProxyMode {
		return relayTarget{}
	}

	if relay.Node == adminapi.AnyNode {
		relay.Node = b.env.Cluster.NodeID()
	}
	return relayTarget{enabled: true, node: relay.Node}
}

// describeRelay tells a client whether the node that it has named can be reached.
func (b *Broker) describeRelay(rc *request.Context, req *kmsg.ApiVersionsRequest, resp *kmsg.ApiVersionsResponse) {
	target := b.requestedRelay(rc.Mode, req)
	if !target.enabled {
		return
	}

	var result adminapi.RelayResult
	if err := b.ConsoleReaches(target.node); err != nil {
		result.Error = err.Error()
	}
	adminapi.Put(&resp.UnknownTags, adminapi.RelayTag, result)
}

// noteRelay remembers the target that a request names, if any.
func (c *conn) noteRelay(req *kmsg.ApiVersionsRequest) {
	if target := c.broker.requestedRelay(c.mode, req); target.enabled {
		c.relay = target
	}
}

// handle is the Handler of a relayed request. An error closes the connection, as the loss of a direct one would.
func (t relayTarget) handle(b *Broker, ctx context.Context, rc *request.Context, req kmsg.Request) (kmsg.Response, error) {
	if !b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		return nil, fmt.Errorf("%w: a relayed connection needs the permission to describe the cluster", errRequest)
	}

	body, err := b.relayRequest(ctx, t.node, identityOf(rc), rc.Client(), req)
	if err != nil {
		return nil, err
	}

	resp := &relayedResponse{Response: req.ResponseKind(), body: body, memory: b.env.Answers}
	resp.memory.Add(int64(len(resp.body)))
	return resp, nil
}

// relayRequest has a node authorize and handle a request, and returns the body of its response.
func (b *Broker) relayRequest(ctx context.Context, node int32, as auth.Connection, clientID string, req kmsg.Request) ([]byte, error) {
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, req, 0)
	answer, err := b.AnswerConsole(ctx, node, as, frame[frameSizeBytes:])
	if err != nil {
		return nil, fmt.Errorf("relaying a request to node %d: %w", node, err)
	}

	header := correlationIDBytes
	if req.IsFlexible() {
		header++ // This byte is the empty section of tagged fields.
	}
	if len(answer) < header {
		return nil, errors.New("a relayed request got no response")
	}
	return answer[header:], nil
}

// identityOf describes a request's client as AnswerConsole needs it.
func identityOf(rc *request.Context) auth.Connection {
	as := auth.Connection{Remote: rc.Remote}
	switch who := rc.Who; {
	case who.Token() != nil:
		as.Token = who.Token()
	case who.HasAccount():
		as.User = who.Principal.Name()
	case who.Principal != auth.Anonymous: // A Kerberos principal has no account either.
		as.Certificate = who.Principal.Name()
	}
	return as
}

// relayedResponse is a response that another node has encoded. Its body counts against memory until it has been sent.
type relayedResponse struct {
	kmsg.Response // It is empty, and only gives the key and the version.
	body          []byte
	memory        *capacity.Limit
}

// AppendTo implements kmsg.Response.
func (r *relayedResponse) AppendTo(dst []byte) []byte { return append(dst, r.body...) }

// AppendParts implements request.HeldResponse.
func (r *relayedResponse) AppendParts(dst []byte) ([]byte, []payload.Part) {
	return dst, []payload.Part{{Bytes: dst}, {Bytes: r.body}}
}

// Release implements request.HeldResponse.
func (r *relayedResponse) Release() { r.memory.Release(int64(len(r.body))) }
