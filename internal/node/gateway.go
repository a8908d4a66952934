package node

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/gateway"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/schema/guard"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// gatewayPort is the part of a Node that serves records and jobs over HTTP.
type gatewayPort struct {
	gateway       *gateway.Gateway // set before gatewayServer
	gatewayServer atomic.Pointer[httpserver.Server]
}

// openGateway opens --http-addr. Like the schema registry's address, it opens last during startup, so that clients
// try another node until this one is ready.
func openGateway(n *Node, c *Core) error {
	if n.cfg.HTTP.Addr == "" {
		return nil
	}
	n.gateway = gateway.New(gateway.Config{
		Broker: c.broker, Cluster: brokerView{c.view, c.configs, c.health}, LatestImage: c.controller.Read,
		Topics: topicRules{c}, Registerer: n.reg, Waits: c.env.Waits, Spool: c.spool, Clock: c.Clock(),
		Ready: n.readiness, Registry: n.askRegistryForGateway, MemoryLimit: n.cfg.BufferMemory(), LargeHeaders: n.readsGroups(),
		Connections: n.cfg.Limits.HTTPConnections,
	})
	cfg := apiConfig(n, c, n.cfg.HTTP)
	cfg.Origins = n.cfg.CORSOrigins()
	s, err := httpserver.StartGateway(cfg, n.gateway)
	if err != nil {
		n.gateway.Drain()
		n.gateway.Wait()
		return err
	}
	n.gatewayServer.Store(s)
	registerListener(n.reg, "http", "the HTTP gateway", s)
	n.log.Info("serving records over HTTP", "addr", s.Addr(), "access", n.cfg.HTTP.For(n.cfg), "tls", cfg.TLS != nil)
	return nil
}

// askRegistryForGateway implements gateway.Config.Registry.
func (n *Node) askRegistryForGateway(ctx context.Context, as auth.Connection, req registry.Request) (int, []byte, error) {
	status, body, err := n.AskRegistry(ctx, as, req)
	switch {
	case err == nil:
		return status, body, nil
	case n.cfg.Registry.Addr == "":
		return 0, nil, gateway.Refuse(http.StatusNotImplemented, "%v", err)
	case errors.Is(err, errRegistryNeedsUser):
		return 0, nil, gateway.Refuse(http.StatusForbidden, "the schema registry requires authentication: send credentials with this request")
	}
	return 0, nil, gateway.Refuse(http.StatusServiceUnavailable, "%v", err)
}

// closeGateway ends streams and long polls, and lets the other requests finish.
func (p *gatewayPort) closeGateway() error {
	s := p.gatewayServer.Load()
	if s == nil {
		return nil
	}
	p.gateway.Drain()
	defer p.gateway.Wait()
	return s.Close()
}

// HTTPAddr returns the address for records and jobs over HTTP once the node is ready, empty if it has
// none.
func (p *gatewayPort) HTTPAddr() string {
	if s := p.gatewayServer.Load(); s != nil {
		return s.Addr()
	}
	return ""
}

// topicRules implements gateway.Topics.
type topicRules struct{ c *Core }

func (r topicRules) MaxBatchBytes(t *metadata.Topic) int {
	return r.c.configs.inImage(t.Name).MaxMessageBytes
}

func (r topicRules) Faults(ctx context.Context, t *metadata.Topic, batch []byte) ([]partition.RecordError, error) {
	cfg := r.c.configs.inImage(t.Name)
	if faults := r.c.partitions.Faults(batch, &cfg); len(faults) > 0 || !guard.Applies(t) {
		return faults, nil
	}
	validation, err := guard.Check(t, batch, func(claims []guard.Claim) ([]guard.Claim, error) {
		return r.c.Registry.Deny(ctx, claims, request.RemoteGrace)
	})
	if err != nil {
		return nil, err
	}
	return validation.Faults, nil
}
