package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// In one-address mode (one_address.go), and for a few APIs in any mode, this node forwards its
// clients' requests to other nodes. They answer as on an ordinary listener, and forward nothing
// again. They do not check permissions, because this node has done that.

var errNoPermit = errors.New("broker: a request was to be forwarded, and nothing has decided whether the client may make it")

// proxiedRequests has the limits of forwarded requests.
type proxiedRequests struct {
	// These requests may wait long at other nodes. A connection between nodes carries 8,192 calls
	// at a time. The two limits leave room there for all other calls.
	groups atomic.Int32 // requests of consumer groups, mostly joins; maxProxied at most
	polls  atomic.Int32 // fetches, with one long poll at each node; maxProxiedPolls at most

	answers *capacity.Limit // large answers to other nodes, other than records (answerMemory)
	sizes   fetchSizes
}

const maxProxied, maxProxiedPolls = 4096, 3072

// askPeer sends req to a node and returns its answer.
func (b *Broker) askPeer(ctx context.Context, may access.Permit, node int32, req kmsg.Request) (kmsg.Response, error) {
	return b.ask(ctx, may, node, nil, req)
}

// askPeerAs is askPeer for an API whose answer depends on the client's identity.
func (b *Broker) askPeerAs(ctx context.Context, rc *RequestContext, may access.Permit, node int32, req kmsg.Request) (kmsg.Response, error) {
	client := &proxy.Client{ID: clientID(rc), Host: clientHost(rc)}
	creates := req.Key() == int16(kmsg.StreamsGroupHeartbeat)
	decides := creates || req.Key() == int16(kmsg.ConsumerGroupHeartbeat) && b.cfg.Cluster.Image().Secured()
	if rc.Who != nil && (decides && b.guard.HidesTopics() || creates && rc.Quota.Budget(quota.MutationRate).Limited()) {
		client.Principal = string(rc.Who.Principal)
	}
	return b.ask(ctx, may, node, client, req)
}

func (b *Broker) ask(ctx context.Context, may access.Permit, node int32, client *proxy.Client, req kmsg.Request) (kmsg.Response, error) {
	if !may.Given() {
		return nil, errNoPermit
	}
	return proxy.Ask(ctx, b.cfg.Forwarder, node, client, req, apis[req.Key()].answer)
}

// HandleCall answers another node's call.
func (b *Broker) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	// The other node has given the call up. Its client may have gone on through another node, and
	// the old request would undo newer ones.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	switch method {
	case proxy.MethodRequest, proxy.MethodRequestAs, proxy.MethodRequestFor:
	case proxy.MethodConsole:
		answer, err := b.handleConsole(ctx, body)
		return holdUntilSent(ctx, b.answers, answer), err
	case proxy.MethodReadable:
		return b.handleReadable(ctx, body)
	case proxy.MethodJoin:
		return b.handleJoin(ctx, body)
	case proxy.MethodShares:
		return proxy.AnswerShares(body, func(c *proxy.ShareCall) []proxy.ShareResult { return b.shares.answerCall(ctx, c) })
	case proxy.MethodEnd:
		return b.handleEnd(ctx, body)
	default:
		return nil, fmt.Errorf("broker: no call method %#x", method)
	}
	asked, err := proxy.DecodeAsked(method, body)
	if err != nil {
		return nil, err
	}
	a := lookupAPI(asked.Key, asked.Version)
	if a == nil || a.answer == nil {
		return nil, fmt.Errorf("broker: node %d asked API %d, version %d", from, asked.Key, asked.Version)
	}
	req := kmsg.RequestForKey(asked.Key)
	req.SetVersion(asked.Version)
	if _, _, err := a.request.Walk(asked.Version, req.IsFlexible(), asked.Body); err != nil {
		return nil, err
	}
	if err := req.ReadFrom(asked.Body); err != nil {
		return nil, err
	}
	rc := &RequestContext{Key: asked.Key, Version: asked.Version, Received: b.cfg.Clock.Now(), FromPeer: true, peer: from}
	if c := asked.Client; c != nil {
		rc.ClientID, rc.clientHost = &c.ID, c.Host
		if c.Principal != "" {
			if err := b.guard.AwaitCurrent(ctx); err != nil {
				return nil, err
			}
			rc.Who = access.NewCaller(auth.Principal(c.Principal), strings.TrimPrefix(c.Host, "/"))
		}
	}
	defer b.releaseAbove(rc, 0)
	resp, err := a.handle(b, ctx, rc, req)
	if err != nil {
		return nil, b.refuseCall(ctx, from, err)
	}
	resp.SetVersion(asked.Version)
	f, ok := resp.(*fetchResponse)
	if !ok {
		answer := resp.AppendTo(nil)
		if len(answer) > transport.MaxBodyBytes {
			return nil, b.refuseCall(ctx, from, answerTooLarge(rc, int64(len(answer)), transport.MaxBodyBytes))
		}
		return holdUntilSent(ctx, b.proxied.answers, answer), nil
	}
	// The transport keeps the buffer, so it can't come from a pool. It is allocated once, in the
	// right size.
	defer f.free()
	return holdUntilSent(ctx, b.fetchHeld, f.AppendTo(make([]byte, 0, f.encodedBound()))), nil
}

// refuseCall logs and returns the error of a forwarded request. The client does not get its text:
// the asking node tells it to retry.
func (b *Broker) refuseCall(ctx context.Context, from int32, err error) error {
	if ctx.Err() == nil {
		b.complain("a request that another node has forwarded gets no answer; its client is told to retry", "node", from, "error", err)
	}
	return err
}

// holdUntilSent counts a large answer to a call while it waits for the link, and returns it.
func holdUntilSent(ctx context.Context, memory *capacity.Limit, answer []byte) []byte {
	if n := int64(len(answer)); n >= decodedMin {
		memory.Add(n)
		transport.AfterAnswer(ctx, func() { memory.Release(n) })
	}
	return answer
}

// HandleForward takes a request of the ordered stream from another node. It does not block; reply
// is called exactly once.
func (b *Broker) HandleForward(from int32, method uint16, body []byte, reply func(body []byte, err error)) {
	b.forwarded.Receive(from, method, body, reply, b.produceForwarded)
}

// produceForwarded gives a forwarded batch to its partition, if this node leads it in the term that
// the batch is for.
func (b *Broker) produceForwarded(f *proxy.Batch, followsFailure bool, done func(proxy.Outcome)) {
	img := b.cfg.Cluster.Image()
	if _, ok := img.Groups.Get(f.RaftGroup); !ok {
		o := proxy.Refused(kerr.UnknownTopicOrPartition)
		o.BreaksRoute = true // after a restart the metadata may lack a topic that exists
		done(o)
		return
	}
	notLeader := func(message string) {
		o := proxy.Refused(kerr.NotLeaderForPartition)
		o.Message, o.Leader, o.BreaksRoute = message, b.otherLeader(img, ListenerConfig{}, f.RaftGroup), true
		done(o)
	}
	p, ok := b.cfg.Partitions.Replica(f.RaftGroup)
	switch {
	case !ok:
		notLeader("the node that the batch was forwarded to has not opened the partition yet")
		return
	case followsFailure:
		notLeader("an earlier batch of the same connection failed")
		return
	}
	// A batch for an earlier term may have been overtaken by batches that its client sent since.
	if st := p.Status(); !st.IsLeader || int32(st.Term) != f.Epoch {
		notLeader(fmt.Sprintf("the batch was forwarded to the leader of epoch %d, which does not lead any more", f.Epoch))
		return
	}
	produce(p, f.Epoch, f.Transaction, f.Records, func(r ProduceResult) { done(b.outcomeOf(r, img, ListenerConfig{}, f.RaftGroup)) })
}
