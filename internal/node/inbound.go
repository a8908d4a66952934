package node

import (
	"context"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/service/backup"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/service/reconcile"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/service/tier"
)

// Core is a transport.Handler: it gives each part the messages that other nodes send to it.

// HandleEnvelopes implements transport.Handler.
func (c *Core) HandleEnvelopes(from int32, envs []transport.Envelope) {
	rest := envs[:0]
	for _, e := range envs {
		var err error
		switch e.Kind {
		case transport.KindLeaders:
			err = c.view.HandleGossip(from, e.Body)
		case transport.KindLagging:
			err = c.view.HandleLag(from, e.Body)
		default:
			rest = append(rest, e)
		}
		if err != nil {
			c.log.Warn("ignoring gossip that can't be decoded", "peer", from, "error", err)
		}
	}
	if len(rest) > 0 {
		c.raft.HandleEnvelopes(from, rest)
	}
}

// HandleDropped implements transport.Handler.
func (c *Core) HandleDropped(peer int32, group, to uint64, snapshot bool) {
	if group != 0 {
		c.raft.HandleDropped(peer, group, to, snapshot)
	}
}

// HandlePeerUp implements transport.Handler.
func (c *Core) HandlePeerUp(peer int32) {
	c.view.PeerUp(peer)
	c.raft.HandlePeerUp(peer)
}

// HandlePeerDown implements transport.Handler.
func (c *Core) HandlePeerDown(peer int32) {
	c.view.PeerDown(peer)
	c.raft.HandlePeerDown(peer)
}

// HandleCall implements transport.Handler.
func (c *Core) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	switch method {
	case controller.Method:
		return c.controller.HandleCall(ctx, from, method, body)
	case tier.Method, backup.Method:
		return c.tiers.handleCall(ctx, c.cfg.ID(), method, body)
	case link.Method:
		return tier.Serve(ctx, body, c.Links.Handle)
	case gossip.ReportMethod:
		return c.report().Encode(), nil
	case reconcile.WithoutMethod:
		return c.reconciler.HandleWithout(ctx, body)
	case reconcile.MembersMethod:
		return c.reconciler.HandleMembers(ctx, body)
	case registry.Method:
		return c.Registry.HandleCall(ctx, body)
	case recovery.Method, recovery.MetadataMethod:
		return c.Recovery.HandleCall(ctx, method, body)
	case gossip.TimeMethod:
		return c.clocks().Tell(), nil
	}
	return c.broker.HandleCall(ctx, from, method, body)
}

// HandleForward implements transport.Handler.
func (c *Core) HandleForward(from int32, method uint16, body []byte, reply func([]byte, error)) {
	c.broker.HandleForward(from, method, body, reply)
}

var _ transport.Handler = (*Core)(nil)
