package request

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// In proxy mode (proxy_mode.go), and for a few APIs in any mode, this node forwards its clients'
// requests to other nodes. They answer as on an ordinary listener, and forward nothing again. They do
// not check permissions, because this node has done that.

// ErrNoPermit rejects forwarding a request that has not been authorized.
var ErrNoPermit = errors.New("broker: can't forward a request that has not been authorized")

// A connection between nodes carries at least transport.LeastCalls calls at a time. These limits leave capacity there
// for all other calls. They grow in proportion if all nodes accept more.
const (
	MaxGroupCalls = 4096 // of Env.GroupCalls
	MaxPolls      = 3072 // of Env.Polls
)

// CallLimit bounds the number of forwarded requests of one kind.
type CallLimit struct {
	least     int64      // the limit with transport.LeastCalls
	peerCalls func() int // Config.PeerCalls
	waits     *waits.Queue
	active    atomic.Int64
}

// TryAcquire counts a request until Release. It returns false at the limit.
func (l *CallLimit) TryAcquire() bool {
	acquired := l.take()
	if !acquired {
		l.waits.Reject()
	}
	return acquired
}

func (l *CallLimit) take() bool {
	active := l.active.Add(1)
	if active > l.least && active > l.limit() {
		l.active.Add(-1)
		return false
	}
	return true
}

// limit returns the current limit. All requests may go to one node, so the smallest node decides.
func (l *CallLimit) limit() int64 {
	if l.peerCalls == nil {
		return l.least
	}
	return l.least * int64(l.peerCalls()) / transport.LeastCalls
}

// Release ends a request that TryAcquire has counted.
func (l *CallLimit) Release() { l.active.Add(-1) }

// AcquireGroupCall counts a forwarded group request. It returns the limit to release, or nil if there is no room.
//
// The joins of a large rebalance can fill GroupCalls for minutes. Requests that do not wait for other members then take
// the place of a long poll, so that other groups keep their members and can commit.
func (e *Env) AcquireGroupCall(key kmsg.Key) *CallLimit {
	waitsForMembers := key == kmsg.JoinGroup || key == kmsg.SyncGroup
	for _, limit := range []*CallLimit{&e.GroupCalls, &e.Polls} {
		acquired := limit.take()
		if acquired {
			return limit
		}
		if waitsForMembers {
			break
		}
	}

	e.GroupCalls.waits.Reject()
	return nil
}

// AskPeer sends req to a node and returns its answer.
func (e *Env) AskPeer(ctx context.Context, may access.Permit, node int32, req kmsg.Request) (kmsg.Response, error) {
	return e.ask(ctx, may, node, nil, req)
}

// AskPeerAs is AskPeer for an API whose answer depends on the client's identity.
func (e *Env) AskPeerAs(ctx context.Context, rc *Context, may access.Permit, node int32, req kmsg.Request) (kmsg.Response, error) {
	client := &proxy.Client{ID: rc.Client(), Host: rc.Host()}
	if rc.Who != nil && e.peerNeedsPrincipal(rc, kmsg.Key(req.Key())) {
		client.Principal = string(rc.Who.Principal)
		if e.Cluster.Image().GroupsEnabled() { // Until then, the other node may be too old for them.
			client.Groups = rc.Who.Groups
		}
	}
	return e.ask(ctx, may, node, client, req)
}

// peerNeedsPrincipal reports whether the other node must authorize topics or transactional ids for the client, or charge
// the topics that it creates to the client's quota.
func (e *Env) peerNeedsPrincipal(rc *Context, key kmsg.Key) bool {
	switch key {
	case kmsg.ListTransactions: // The other node may have other super users.
		return e.Cluster.Image().Secured() && e.Guard.HidesTopics() && !e.Guard.Super(rc.Who.Identity)
	case kmsg.ConsumerGroupHeartbeat:
		return e.Cluster.Image().Secured() && e.Guard.HidesTopics()
	case kmsg.StreamsGroupHeartbeat:
		return e.Guard.HidesTopics() || rc.Quota.Budget(quota.MutationRate).Limited()
	}
	return false
}

func (e *Env) ask(ctx context.Context, may access.Permit, node int32, client *proxy.Client, req kmsg.Request) (kmsg.Response, error) {
	if !may.Given() {
		return nil, ErrNoPermit
	}
	return proxy.Ask(ctx, e.Forwarder, node, client, req, e.AnswerShape(req.Key()))
}
