package node

import (
	"context"

	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Core is a transport.Handler: it gives each part the messages that other nodes send to it.

// HandleEnvelopes implements transport.Handler.
func (c *Core) HandleEnvelopes(from int32, envs []transport.Envelope) {
	rest := envs[:0]
	received := 0
	for _, e := range envs {
		if e.Kind == transport.KindRaft || e.Kind == transport.KindDeltaChunk || e.Kind == transport.KindReferences {
			received += e.PayloadBytes() // Probes and gossip do not count, so that an idle link has no load.
		}

		var err error
		switch e.Kind {
		case transport.KindLeaders:
			err = c.view.HandleGossip(from, e.Body)
		case transport.KindLagging:
			err = c.view.HandleLag(from, e.Body)
		case transport.KindProbe, transport.KindEcho, transport.KindHealth:
			err = c.health.Handle(from, e.Kind, e.Body)
		case transport.KindReferences:
			expanded, ok := c.remote.Expand(from, e)
			if ok {
				rest = append(rest, expanded)
			}
		default:
			rest = append(rest, e)
		}
		if err != nil {
			c.log.Warn("ignoring gossip that can't be decoded", "peer", from, "error", err)
		}
	}
	c.health.Received(from, received)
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
	c.timesync.Wake()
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
	return c.calls.HandleCall(ctx, from, method, body)
}

// registerCalls registers the handler of each RPC method. All components must be open. Any other method is passed to
// the broker, which dispatches its own methods and rejects unknown ones.
func (c *Core) registerCalls() {
	c.calls = rpc.NewMux(c.broker)
	c.calls.Handle(rpc.MethodController, func(ctx context.Context, from int32, body []byte) ([]byte, error) {
		return c.controller.HandleCall(ctx, from, rpc.MethodController, body)
	})
	c.calls.Handle(rpc.MethodReport, func(context.Context, int32, []byte) ([]byte, error) {
		return c.report().Encode(), nil
	})
	c.calls.Handle(rpc.MethodTime, func(context.Context, int32, []byte) ([]byte, error) {
		return c.timesync.Report(), nil
	})
	c.calls.Handle(rpc.MethodMembers, func(ctx context.Context, _ int32, body []byte) ([]byte, error) {
		return c.reconciler.HandleMembers(ctx, body)
	})
	c.calls.Handle(rpc.MethodWithout, func(ctx context.Context, _ int32, body []byte) ([]byte, error) {
		return c.reconciler.HandleWithout(ctx, body)
	})
	c.nextRecordsEndpoint().Register(c.calls)
	c.Registry.Register(c.calls)
	c.Recovery.Register(c.calls)
	c.Links.Register(c.calls)
	c.newErasures().Register(c.calls)
	c.remote.Register(c.calls)
	c.tiers.register(c.calls, c.cfg.ID())
}

// HandleForward implements transport.Handler.
func (c *Core) HandleForward(from int32, method uint16, body []byte, reply func([]byte, error)) {
	c.health.Received(from, len(body))
	c.broker.HandleForward(from, method, body, reply)
}

var _ transport.Handler = (*Core)(nil)
